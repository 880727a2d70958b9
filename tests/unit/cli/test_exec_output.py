"""The engine reports a command that cannot start on its standard output, where a user may collect a dump."""

from unittest.mock import Mock

import pytest

from swarm_cli.project import attach
from swarm_cli.project import exec as exec_verb
from swarm_client.transport.streams import STDOUT

ERROR = "OCI runtime exec failed: no pg_dump\r\n"


@pytest.mark.parametrize(
    ("pieces", "code", "printed"),
    [([ERROR], 126, ("", ERROR)), ([ERROR], 0, (ERROR, "")), ([ERROR, "more"], 1, (ERROR + "more", ""))],
)
def test_only_a_failed_start_goes_to_standard_error(monkeypatch, capfd, pieces, code, printed):
    stream = Mock(read_frames=lambda terminal: ((STDOUT, it.encode()) for it in pieces))
    monkeypatch.setattr(attach, "_send_input", Mock())
    monkeypatch.setattr(attach, "ask_for_end_mark", Mock(return_value={}))
    monkeypatch.setattr(exec_verb, "open_stream", Mock(return_value=stream))
    monkeypatch.setattr(exec_verb, "_exit_code", Mock(return_value=code))
    assert exec_verb._run_attached(Mock(), "id", False, Mock()) == code
    assert tuple(capfd.readouterr()) == printed
