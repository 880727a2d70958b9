"""Reads the instructions of a Dockerfile, and the images that they name. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from ..deploy.image.build_script import FILES
from ..resources.service_values import image_name
from .variables import substitute_variables

_DEFAULT = re.compile(r"""(\w+)=("[^"]*"|'[^']*'|\S*)""")
_SOURCE = re.compile(r"(?i)(?:[-=]|, ?)from=([^\s,]+)")
_DOCKER_HUB = re.compile(r"((index\.)?docker\.io/)?(library/)?")


def split_lines(dockerfile: str) -> list[str]:
    return [line.strip() for line in dockerfile.split("\n")]


def list_instructions(lines: Sequence[str], target: str = "") -> Iterator[tuple[int, str, str]]:
    """Yield each instruction's first line number, verb and other text, up to the end of the stage `target`."""
    escape = "`" if any(re.fullmatch(r"(?i)#\s*escape\s*=\s*`", line) for line in lines[:3]) else "\\"
    words: list[str] = []
    first, is_in_target = 0, False
    for number, line in enumerate(lines, 1):
        if not line or line.startswith("#"):
            continue
        first = first if words else number
        words += line.removesuffix(escape).split()
        if line.endswith(escape):
            continue
        verb, words, rest = words[0].upper(), [], words[1:]
        if verb == "FROM":
            if is_in_target:
                return
            is_in_target = [word.lower() for word in rest[-2:]] == ["as", target.lower()]
        if verb == "ONBUILD" and rest:
            verb = rest.pop(0).upper()
        yield first, verb, " ".join(rest)


def shorten_image_name(name: str) -> str:
    """Return the same text for each way to write an image: `docker.io/library/web` becomes `web:latest`."""
    return str(image_name(_DOCKER_HUB.sub("", name, count=1)))


def list_base_images(dockerfile: str, arguments: Sequence[str]) -> tuple[str, ...]:
    """Return the short names of the images that a build starts from or copies from."""
    values, contexts = _read_pairs(arguments, "--build-arg="), _read_pairs(arguments, "--build-context=")
    stages = {name for name, source in contexts.items() if source.startswith(f"{FILES}/")}
    names = [source.partition("docker-image://")[2] for source in contexts.values()]

    def expand(word: str) -> str:
        try:
            return substitute_variables(word.replace('"', "").strip("'"), values, lambda _name: None)
        except ValueError:  # the build reports it
            return ""

    for _number, verb, text in list_instructions(split_lines(dockerfile)):
        if verb == "ARG":
            for name, default in _DEFAULT.findall(text):
                values.setdefault(name, expand(default))
        elif verb == "FROM":
            words = [word for word in text.split() if not word.startswith("--")]
            names += map(expand, words[:1])
            stages.update(words[2:3])
        else:
            names += map(expand, _SOURCE.findall(text))
    return tuple(shorten_image_name(name) for name in names if name and name not in stages)


def _read_pairs(arguments: Sequence[str], option: str) -> dict[str, str]:
    return dict(it.removeprefix(option).partition("=")[::2] for it in arguments if it.startswith(option))
