"""Finds the parts of a build that only BuildKit understands. No I/O.

The classic builder rejects some of them. It accepts others and does something else: it runs a heredoc's first line
without the body, and leaves TARGETARCH empty.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

_KEYS_OF_OPTIONS = {
    "--secret": "build.secrets",
    "--ssh": "build.ssh",
    "--build-context": "build.additional_contexts",
    "--no-cache-filter": "build.no_cache_filter",
}
_CLASSIC_FLAGS = ("--from", "--chown")
_OTHER_FRONTEND = re.compile(r"(?i)(#.*=.*\n)*#\s*syntax\s*=(?!.*docker/dockerfile)")
_HEREDOC = re.compile(r"""(?:^|\s)\d*<<-?\s*["'\\]?([^\s<"']+)""")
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
    lines = [line.strip() for line in dockerfile.split("\n")]
    assigned = set(re.findall(r"(\w+)=", " ".join(arguments)))
    for number, verb, text in _list_instructions(lines, options.get("--target", "")):
        assigned.update(re.findall(r"(\w+)=(?!\"?\$\{?\1)", text))
        empty_variables = [name for name in _PLATFORM_VARIABLE.findall(text) if name not in assigned]
        if feature := _find_new_syntax(verb, text, lines[number:]) or next(iter(empty_variables), ""):
            return f"{feature} in line {number} of the Dockerfile"
    return ""


def _list_instructions(lines: Sequence[str], target: str) -> Iterator[tuple[int, str, str]]:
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


def _find_new_syntax(verb: str, text: str, later_lines: Sequence[str]) -> str:
    if verb not in ("RUN", "COPY", "ADD"):
        return ""
    for word in text.split():
        flag = word.partition("=")[0]
        if not flag.startswith("--"):
            break
        if flag not in _CLASSIC_FLAGS and flag != "--link":  # without its effect, the files are the same
            return f"{verb} {flag}"
    if any(end in later_lines for end in _HEREDOC.findall(text)):
        return "the heredoc"
    return "ADD of a Git repository" if verb == "ADD" and _GIT_SOURCE.search(text) else ""
