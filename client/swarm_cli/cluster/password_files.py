"""Reads the files with passwords and keys, and writes a new password to one."""

from __future__ import annotations

import argparse
from pathlib import Path

from swarm_agent.model.backup.offsite import MAX_SECRET
from swarm_client.api.errors import ClientError, convert_error
from swarm_client.resources import saved_passwords

from .console import read_input


def parse_file_name(text: str) -> Path:
    if not text:
        raise argparse.ArgumentTypeError("the file's name is empty")
    return Path(text)


def read_text(name: str) -> str:
    if not name:
        raise ClientError("the name of the keys file is empty")
    with convert_error(OSError, f"cannot read {name}"):
        content = read_input(name, MAX_SECRET + 1)
    try:
        text = content.decode()
    except UnicodeDecodeError:
        raise ClientError(f"{name} is not text") from None
    if not text.strip() or len(content) > MAX_SECRET:
        raise ClientError(f"{'the input' if name == '-' else name} must have between 1 and {MAX_SECRET} bytes of text")
    return text


def read_or_make(path: Path) -> str:
    """Return the password in a file, or a new one if the file is missing. It writes nothing."""
    return saved_passwords.make_password() if is_missing(path) else read_text(str(path))


def is_missing(path: Path) -> bool:
    return str(path) != "-" and not path.exists()


def write_password(path: Path, password: str, option: str = "--password-file") -> None:
    """It is on the disk before the cluster uses it, and it never reaches a terminal or a log."""
    with convert_error(OSError, f"cannot write {path}", remedy=f"name another file with {option}"):
        saved_passwords.write_password(path, password)
