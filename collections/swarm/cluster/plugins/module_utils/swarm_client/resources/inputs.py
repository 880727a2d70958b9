"""The *inputs* of a deployment: where its files and variables came from. They hold names, and never a value.

project/inputs.py finds them, the history keeps them, and deploy/checks/differences.py compares them.
"""

from __future__ import annotations

import os
import re
from dataclasses import dataclass, field

PROJECT = "project"  # a file that git tracks, or Compose's own search for files
CHECKOUT = "checkout"  # a file that only this checkout has, such as an ignored .env
OPTION = "option"  # -f or --env-file
ENVIRONMENT = "environment"
STORED = "cluster"
NOWHERE = "none"  # the variable is empty or not set

PIPELINE = "pipeline"  # the checkout of all pipelines

_IN = " in "
_ENV_NAME = re.compile(r"\.env([._-].*)?|.*\.env")


@dataclass(frozen=True)
class Inputs:
    """`sources` has each input that a service uses, by the names that the functions below give, and each "secret NAME"
    and "config NAME". The value is false for a stack file, and in an entry of an older release."""

    checkouts: tuple[str, ...] = ()  # their own files are known to agree with the deployment; the last one has made it
    chosen_by: str = ""  # the source that has named the compose files
    files: dict[str, str] = field(default_factory=dict)  # the source of each compose file
    sources: dict[str, str] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.chosen_by)


def is_env_name(path: str) -> bool:
    """Return whether a file has a name such as .env, .env.production or app.env."""
    return bool(_ENV_NAME.fullmatch(os.path.basename(path)))


def name_env_part(part: str) -> str:
    """Return the name of a mounted file or a config that holds an env file."""
    return f"the env {part}"


def name_file(path: str) -> str:
    """Return the name of a whole file as an input. A variable of the compose files has its plain name."""
    return f"the file {path}"


def name_folder(path: str, inner: str = ".") -> str:
    """Return the name of a merged folder, or of an untracked path in it."""
    return f"the folder {path}: {inner}"


def name_subject(name: str) -> str:
    """Return what a user types for an input: VARIABLE, PATH, or FILE:ENTRY for a file other than .env."""
    entry, file = split_entry(name)
    if name.startswith(name_file("")) and not file:
        return name.removeprefix(name_file(""))
    return entry if file in ("", ".env") else f"{file}:{entry.removeprefix('the ')}"


def name_entry(variable: str, path: str) -> str:
    """Return the name of a variable that a service gets from an env file."""
    return f"{variable}{_IN}{path}"


def name_setting(part: str, service: str, path: str) -> str:
    """Return the name of a part of a service that an override file sets."""
    return name_entry(f"the {part} of {service}", path)


def name_choice(variable: str, path: str) -> str:
    """Return the name of the input for a variable that is used in a file's path."""
    return f"the choice of {path} by {variable}"


def is_choice(name: str, variable: str = "") -> bool:
    """Return whether a name comes from `name_choice`, for this variable or for any."""
    return name.startswith("the choice of ") and variable in ("", name.rpartition(" by ")[2])


def name_profile(service: str) -> str:
    """Return the name of the profile that makes a service active."""
    return f"the profile of {service}"


def name_consent(words: str) -> str:
    """Return the name under which a deployment passes on a consent, such as empty:SECRET_KEY."""
    return f"the consent {words}"


def split_entry(name: str) -> tuple[str, str]:
    """Return the variable and the env file of an input. The file is "" for a variable of the compose files."""
    return name.partition(_IN)[::2]


def is_variable(name: str) -> bool:
    """Return whether the cluster can store an input."""
    return not name.startswith("the ")
