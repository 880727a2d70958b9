"""Reads the instructions of a Dockerfile, and the images that they name. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from fnmatch import fnmatchcase

from ..deploy.image.build_script import FILES
from ..resources.service_values import image_name
from .variables import substitute_variables

_DEFAULT = re.compile(r"""(\w+)=("[^"]*"|'[^']*'|\S*)""")
_SOURCE = re.compile(r"""(?i)(?:[-=]|, ?)["']?from=([^\s,]+)""")
_TRIMMED = re.compile(r"\$\{(\w+)(##?|%%?)([^}]*)\}")
_REPLACED = re.compile(r"\$\{(\w+)(//?)([^/}]+)/([^}]*)\}")
_SPLIT_WORD = re.compile(r"(?m)^(?![ \t]*#)(.*\S)\\\r?\n(?=[^\s#])")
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
    given, contexts = _read_pairs(arguments, "--build-arg="), _read_pairs(arguments, "--build-context=")
    values, copied, stages, has_begun = dict(given), [], set[str](), False
    starts = [source.partition("docker-image://")[2] for source in contexts.values()]
    for _number, verb, text in list_instructions(split_lines(_SPLIT_WORD.sub(r"\1", dockerfile))):
        if verb == "ARG":
            for name, default in _DEFAULT.findall(text):
                if name not in (values if has_begun else given):  # FROM sees only those before the first stage
                    values[name] = _expand_word(default, values)
        elif verb == "FROM":
            image, *rest = [word for word in text.split() if not word.startswith("--")] or [""]
            if (name := _expand_word(image, values)) not in stages:  # a later stage may have its image's name
                starts.append(name)
            stages.update(rest[1:] if rest and rest[0].upper() == "AS" else ())
            has_begun = True
        else:
            copied += [_expand_word(word, values) for word in _SOURCE.findall(text)]
    folders = {name for name, source in contexts.items() if source.startswith(f"{FILES}/")}
    names = (*starts, *(name for name in copied if name not in stages))
    return tuple(shorten_image_name(name) for name in names if name and name not in folders)


def find_base_image(dockerfile: str, arguments: Sequence[str]) -> str:
    """Return the image on which the result of a build stands. Other stages only contribute files."""
    target = next((it.removeprefix("--target=") for it in arguments if it.startswith("--target=")), "")
    values, base, stages = _read_pairs(arguments, "--build-arg="), "", dict[str, str]()
    for _number, verb, text in list_instructions(split_lines(_SPLIT_WORD.sub(r"\1", dockerfile)), target):
        if verb == "ARG" and not base:
            values = {name: _expand_word(default, values) for name, default in _DEFAULT.findall(text)} | values
        elif verb == "FROM":
            image, *rest = [word for word in text.split() if not word.startswith("--")] or [""]
            base = stages.get(name := _expand_word(image, values), name)
            stages |= dict.fromkeys(rest[1:], base)
    return base


def _expand_word(word: str, values: Mapping[str, str]) -> str:
    plain = _TRIMMED.sub(lambda found: _trim_value(values.get(found[1], ""), found[2], found[3]), word)
    plain = _REPLACED.sub(lambda found: _replace_in_value(values.get(found[1], ""), *found.groups()[1:]), plain)
    try:
        return substitute_variables(plain.replace('"', "").strip("'"), values, lambda _name: None)
    except ValueError:  # the build reports it
        return ""


def _trim_value(value: str, operator: str, pattern: str) -> str:
    """Remove a prefix (#) or a suffix (%), as a shell does. A double operator removes the longest."""
    parts = [(value[:cut], value[cut:]) for cut in range(len(value) + 1)]
    if operator.startswith("#"):
        rests = [tail for head, tail in parts if fnmatchcase(head, pattern)]
    else:
        rests = [head for head, tail in parts if fnmatchcase(tail, pattern)]
    return (min if operator[1:] else max)(rests, key=len, default=value)


def _replace_in_value(value: str, operator: str, pattern: str, replacement: str) -> str:
    """Replace the first match (/) or all matches (//) of a pattern with * and ?."""
    expression = re.escape(pattern).replace(r"\*", ".*").replace(r"\?", ".")
    return re.sub(expression, lambda _found: replacement, value, count=0 if operator == "//" else 1)


def _read_pairs(arguments: Sequence[str], option: str) -> dict[str, str]:
    return dict(it.removeprefix(option).partition("=")[::2] for it in arguments if it.startswith(option))
