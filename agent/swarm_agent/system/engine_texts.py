"""Removes a service's values from the engine's error texts. Pure.

An error goes into a task's status, and from there to viewers, events and notifications. They may not see a service's
command, variables or mount options. So the values are removed where the text enters the agent, and are never stored.
"""

from __future__ import annotations

import re

OMITTED = "…"

# runc quotes the program, and repeats it after a failed `stat`; older versions escape the quotes. The last is crun's.
_PROGRAMS = (
    re.compile(r'(exec: (?P<quote>\\*"))(?P<value>.*?)(?=(?<!\\)(?P=quote): )', re.DOTALL),
    re.compile(r'(": stat )(?P<value>.*)(?=: (?:no such file|not a directory|permission denied|file name too))', re.S),
    re.compile(r"(executable file `)(?P<value>.*)(?=` not found)", re.DOTALL),
)
_NAME = re.compile(r"--[\w-]*|-\w?|[\w./+@-]*")  # -pVALUE is an option with its value
_VALUES = (
    re.compile(r"(, data: ).*(?=: [a-z])", re.DOTALL),  # the options of a mount, up to the kernel's error
    re.compile(r"""(invalid environment variable:? \\*"?\w*=).*""", re.DOTALL),
    re.compile(r"(//)[^/\s@]+(?=@)"),  # the login of a log collector or a file server
)


def hide_values(text: str) -> str:
    """Return the text with only the name of a program, and without variables' values, mount options and logins."""
    for pattern in _PROGRAMS:
        text = pattern.sub(lambda found: found[1] + _shorten_program(found["value"]), text)
    for pattern in _VALUES:
        text = pattern.sub(rf"\1{OMITTED}", text)
    return text


def _shorten_program(program: str) -> str:
    """A whole command line ends up as the program if it is written as one word, and an option if the image has no
    entrypoint. The character after the name stays, because it shows that mistake."""
    name = next(_NAME.finditer(program))[0]
    rest = program.removeprefix(name)
    if not rest:
        return name
    return name + (rest[0] if rest[0] in " =" else "") + OMITTED
