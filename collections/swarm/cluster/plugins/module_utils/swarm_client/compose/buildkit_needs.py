"""Finds the parts of a build that only BuildKit understands. No I/O.

The classic builder rejects some of them. It accepts others and does something else: it runs a heredoc's first line
without the body, and leaves TARGETARCH empty.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from .dockerfile import list_instructions

_KEYS_OF_OPTIONS = {
    "--secret": "build.secrets",
    "--ssh": "build.ssh",
    "--build-context": "build.additional_contexts",
    "--no-cache-filter": "build.no_cache_filter",
}
_CLASSIC_FLAGS = ("--from", "--chown")
_OTHER_FRONTEND = re.compile(r"(?i)(#.*=.*\n)*#\s*syntax\s*=(?!.*docker/dockerfile)")
_GIT_SOURCE = re.compile(r"""(?:^|[\s"])(git@|git://|ssh://|https?://\S+\.git[#?\s"])""")
_PLATFORM_VARIABLE = re.compile(r"\$\{?((?:TARGET|BUILD)(?:PLATFORM|OS|ARCH))\b(?!:?-)")


def find_buildkit_need(dockerfile: str, arguments: Sequence[str]) -> str:
    """Name the first such part of a Dockerfile or of the arguments of `docker build`; "" if there is none."""
    options = dict(argument.partition("=")[::2] for argument in arguments)
    for option, key in _KEYS_OF_OPTIONS.items():
        if option in options:
            return key
    if _OTHER_FRONTEND.match(dockerfile):
        return "the Dockerfile's syntax line"
    assigned = set(re.findall(r"(\w+)=", " ".join(arguments)))
    for number, verb, text, has_heredoc in list_instructions(dockerfile, options.get("--target", "")):
        assigned.update(re.findall(r"(\w+)=(?!\"?\$\{?\1)", text))
        empty_variables = [name for name in _PLATFORM_VARIABLE.findall(text) if name not in assigned]
        if feature := _find_new_syntax(verb, text, has_heredoc) or next(iter(empty_variables), ""):
            return f"{feature} in line {number} of the Dockerfile"
    return ""


def _find_new_syntax(verb: str, text: str, has_heredoc: bool) -> str:
    if verb not in ("RUN", "COPY", "ADD"):
        return ""
    for word in text.split():
        flag = word.partition("=")[0]
        if not flag.startswith("--"):
            break
        if flag not in _CLASSIC_FLAGS and flag != "--link":  # without its effect, the files are the same
            return f"{verb} {flag}"
    if has_heredoc:
        return "the heredoc"
    return "ADD of a Git repository" if verb == "ADD" and _GIT_SOURCE.search(text) else ""
