"""Which images a host can run. Kernels and images have different names for an architecture. Pure."""

from __future__ import annotations

_OF_IMAGES = {
    "x86_64": "amd64", "aarch64": "arm64", "i386": "386", "i686": "386", "armv6l": "arm", "armv7l": "arm",
    "armv8l": "arm", "loongarch64": "loong64", "mips64": "mips64le",
}  # fmt: skip
_ALSO_RUNS = {"amd64": "386", "arm64": "arm"}


def architecture(name: str) -> str:
    """The name that images use, such as "amd64" for the kernel's "x86_64"."""
    return _OF_IMAGES.get(name, name)


def can_run(host: str, image: str) -> bool:
    """Whether a host of one architecture runs an image of the other. An unknown one ("") fits all."""
    host, image = architecture(host), architecture(image)
    return not host or image in ("", host, _ALSO_RUNS.get(host))
