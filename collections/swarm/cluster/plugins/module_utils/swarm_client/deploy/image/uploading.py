"""Gives the manager an image from outside the cluster. project/builder_archive.py writes the upload, and the
agent's api/image_uploads.py reads it."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import IO

from ...api.client import PIECE, Client
from ...api.errors import ApiError, ClientError, NoAnswer
from ...api.polling import retry_request

LOAD_SECONDS = 1800  # for the manager's engine, after the last byte
REMOVAL_SECONDS = 15  # an engine's list of images can fail with 404 while it removes one


def count_present_layers(client: Client, stack: str, diff_ids: Sequence[str]) -> int:
    """Return how many of an image's layers the cluster has, counted from the lowest. Raises ClientError."""

    def ask() -> int:
        return int(client.post("/swarm-agent/v1/images/layers", {"Stack": stack, "Layers": diff_ids})["Present"])

    return retry_request(ask, lambda error: error.is_absence, REMOVAL_SECONDS, 1)


def upload_image(manager: str, stack: str, digest: str, file: IO[bytes]) -> None:
    """Send a file as this build of the stack. `manager`: the path of the agent's socket. Raises ClientError."""
    headers = {"Content-Length": str(file.seek(0, os.SEEK_END))}
    file.seek(0)
    pieces = iter(lambda: file.read(PIECE), b"")
    try:
        Client(manager, LOAD_SECONDS).upload("/swarm-agent/v1/images/uploads", pieces, headers, stack=stack, tag=digest)
    except NoAnswer as error:
        raise ClientError(f"the upload was interrupted ({error.reason}); no service was changed") from None
    except ApiError as error:
        raise ClientError(f"{error.reason}; no service was changed", kind=error.kind) from None
