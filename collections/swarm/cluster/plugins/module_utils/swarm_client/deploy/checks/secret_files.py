"""Asks before a file with secrets gets into an image, or into a folder that may be served. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from ...rules.findings import Finding, Kind, Severity
from ..desired import Desired

SECRET_FILE = Kind(
    "secret-file",
    Severity.CONSENT,
    "the file, or `SERVICE:PATH`",
    "An env file or another secret would get into an image, or into a folder that may be served.",
)


def check_secret_files(desired: Desired) -> Iterator[Finding]:
    """Yield what the translation has found. A preview asks about the files that git lacks, in previews.py."""
    for step in desired.steps.values():
        for file in step.get("secret_files", []):
            subject, fact, remedy = file["subject"], file["fact"], file["remedy"]
            if file["is_withheld"]:
                yield Finding(SECRET_FILE, subject, fact, remedy, Severity.NOTE)
            elif desired.preview:
                yield Finding(SECRET_FILE, subject, fact, remedy).to_warning()
            else:
                yield Finding(SECRET_FILE, subject, fact, remedy, is_lasting=True)
