"""A pipeline has only an access key, so each command that the manual gives it must be one that a key may use."""

import asyncio
import contextlib
import re
import shlex

import pytest

from swarm_cli.main import main, parser
from swarm_cli.verbs import verbs_of
from tests.docs_commands import FOR_USERS

from .test_history import shop  # noqa: F401
from .test_verbs_with_key import ci  # noqa: F401

STEP = re.compile(r"^ +(?:- |run: )+swarm ([^|>\n]*)", re.MULTILINE)


def list_advice(text, verbs):
    """Yield the steps of a page's workflows, and the commands in its sentences about a pipeline."""
    yield from STEP.findall(text)
    prose = re.sub(r"(?s)```.*?```", "", text)
    for sentence in re.split(r"\.\s|\n\n|\|", prose):
        if re.search(r"\b(pipeline|CI)\b", sentence) and "administrator" not in sentence:
            for words in re.findall(r"`(?:swarm )?([^`]+)`", sentence):
                if words.startswith("--"):
                    yield f"deploy {words}"
                elif words.split()[0] in verbs:
                    yield words


@pytest.mark.usefixtures("skipped_polls")  # one command waits for the watch
async def test_a_deploy_key_may_use_what_the_manual_gives_to_pipelines(ci, capsys):  # noqa: F811
    verbs = verbs_of(parser())
    advice = {line: page for page in FOR_USERS for line in list_advice(page.read_text(), verbs)}
    assert {"deploy --prune", "rollback --yes", "deploy --prune --pull --min-age 3d"} <= advice.keys()
    await ci.deploy(1)

    def run(line):
        with contextlib.suppress(SystemExit):  # a sentence may name an option without its value
            main(["--host", f"unix://{ci.door.path}", *shlex.split(line)])
        return capsys.readouterr().err

    assert "administrators only" in await asyncio.to_thread(run, "down --forget")
    for line, page in sorted(advice.items()):
        assert "administrators only" not in await asyncio.to_thread(run, line), f"{page}: swarm {line}"
