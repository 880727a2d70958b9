"""Each command that a message or the manual names exists, with its flags and arguments."""

from __future__ import annotations

import re
import shutil

import pytest

from swarm_cli.cluster_verbs import ON_HOSTS_ONLY
from tests.named_commands import ROOT, Refused, check, in_text, in_the_project, messages_in

needs_docker = pytest.mark.skipif(not shutil.which("docker"), reason="the docker client is not installed")


@pytest.mark.parametrize("of_docker", [False, pytest.param(True, marks=needs_docker)], ids=["own", "docker"])
def test_the_programs_accept_the_commands_that_texts_name(of_docker: bool) -> None:
    named = [(place, command) for place, command in in_the_project() if (command.words[0] == "docker") == of_docker]
    wrong = []
    for place, command in named:
        try:
            check(command)
        except Refused as refusal:
            wrong.append(f"{place}: `{' '.join(command.words)}`: {refusal}")
    assert len(named) > 100
    if wrong:
        advice = "Correct these commands. If a sentence runs on after one, put the command in backticks."
        pytest.fail("\n".join([advice, *wrong]), pytrace=False)


def test_the_agent_advises_swarmctl_only_for_what_swarm_lacks() -> None:
    wrong = [
        f"{path}:{line}"
        for path in (ROOT / "agent" / "swarm_agent").rglob("*.py")
        for line, text in messages_in(path)
        if re.search(rf"(?<!sudo )\bswarmctl (?!{'|'.join(ON_HOSTS_ONLY)})[a-z]", text)
    ]
    assert wrong == []


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("Then run `swarm host remove {}`.", "no verb remove"),
        ("wait, or run: swarm volume mv db", "no verb mv"),
        ("swarmctl volume move {name} --abort ends it", "no flag --abort"),
        ("`swarm deploy\n--dry`", "no flag --dry"),
        ("`swarm status web`", "unrecognized arguments: web"),
        ("`swarmctl volume import db`", "required"),
        ("`swarm ps --format yaml`", "invalid choice"),
        ("`swarmctl deploy`", "no verb deploy"),
        ("<code>swarm host restart {host.name}</code>", "no verb restart"),
        ("C(swarm dns web)", "only `swarmctl dns` works"),
        ("`ansible-playbook swarm.cluster.repair`", "no playbook"),
        pytest.param("`docker node delete ${name}`", "no verb delete", marks=needs_docker),
        pytest.param("run docker swarm leave --now", "no flag --now", marks=needs_docker),
    ],
)
def test_a_wrong_command_is_found(text: str, reason: str) -> None:
    [(_, command)] = in_text(text)
    with pytest.raises(Refused, match=reason):
        check(command)


def test_the_agents_advice_points_the_docker_cli_at_the_cluster() -> None:
    """Without a context, the CLI on a host talks to the plain engine."""
    wrong = [
        f"{path}:{line}"
        for path in (ROOT / "agent" / "swarm_agent").rglob("*.py")
        for line, text in messages_in(path)
        if re.search(r"(run:? |with: |or |and )`?docker (swarm|node|service|network) ", text)
    ]
    assert wrong == []
