"""An engine's refusals and lists. tests/lab/test_image_transfer.py covers real engines that accept an archive."""

from __future__ import annotations

import socket
import threading
from pathlib import Path

import pytest

from swarm_agent.images.archive import EngineArchive
from swarm_agent.system.engine import EngineRefusal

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


def test_each_image_is_inspected_once_and_a_removed_one_does_not_count(tmp_path: Path, monkeypatch) -> None:
    layers, asked = {"base": ["a"], "app": ["a", "b", "c"]}, []

    def answer(_archive: EngineArchive, path: str) -> object:
        if path == "/images/json":
            return [{"Id": image} for image in layers]
        asked.append(image := path.split("/")[2])
        return {"Id": image, "RootFS": {"Layers": layers[image]}}

    monkeypatch.setattr(EngineArchive, "_json", answer)
    archive = EngineArchive(tmp_path / "engine.sock")
    assert archive.present(["a", "b", "d"]) == 2
    del layers["app"]
    assert archive.present(["a", "b", "d"]) == 1 and asked == ["base", "app"]


def test_no_layer_is_omitted_while_the_engine_cannot_list_its_images(tmp_path: Path, monkeypatch) -> None:
    def refuse(_archive: EngineArchive, _path: str) -> object:
        raise EngineRefusal(404, "content digest sha256:0123: not found")

    monkeypatch.setattr(EngineArchive, "_json", refuse)
    assert EngineArchive(tmp_path / "engine.sock").present(["a"]) == 0
