"""The answers that must be right before a verb replaces data or stores a value that nobody can read back."""

import getpass

import pytest

from swarm_cli.cluster import backup_files, secret
from swarm_cli.project import env
from swarm_client.api.errors import ClientError


def test_a_copy_needs_the_name_of_its_target_and_does_not_show_it(monkeypatch):
    answers, prompts = iter([" staging_data ", "shop_data"]), []
    monkeypatch.setattr(backup_files, "require_terminal", lambda: None)
    monkeypatch.setattr("builtins.input", lambda prompt: prompts.append(prompt) or next(answers))
    backup_files._ask_for_name("staging_data")
    with pytest.raises(ClientError, match="nothing was changed"):
        backup_files._ask_for_name("staging_data")
    assert "staging_data" not in prompts[0]


@pytest.mark.parametrize(("ask", "value"), [(secret._ask, b"word"), (env._prompt, "word")])
def test_a_hidden_value_must_be_typed_twice(monkeypatch, ask, value):
    answers = iter(["word", "word", "word", "wrod"])
    monkeypatch.setattr(getpass, "getpass", lambda _prompt: next(answers))
    assert ask("NAME") == value
    with pytest.raises(ClientError, match="differ"):
        ask("NAME")
