"""An engine that refuses an archive. tests/lab/test_image_transfer.py covers real engines that accept it."""

from __future__ import annotations

import socket
import threading
from pathlib import Path

import pytest

from swarm_agent.engine import EngineRefusal
from swarm_agent.images.archive import EngineArchive

REFUSAL = b'HTTP/1.1 500 Internal Server Error\r\nContent-Length: 38\r\n\r\n{"message":"no space left on device"}\n'


def test_the_engines_error_is_reported_when_it_stops_reading(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "engine.sock"))
        listener.listen()

        def refuse() -> None:
            connection, _ = listener.accept()
            with connection:
                connection.recv(1000)
                connection.sendall(REFUSAL)

        engine = threading.Thread(target=refuse)
        engine.start()
        with pytest.raises(EngineRefusal, match=r"^no space left on device$"):
            EngineArchive(tmp_path / "engine.sock").load([bytes(10_000_000)])
        engine.join()
