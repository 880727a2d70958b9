"""The help of `swarm`, its answer to a mistyped verb, and the tables of both commands."""

import subprocess
import sys

import pytest

from swarm_cli.groups import GROUPS, UNLISTED
from swarm_cli.main import main, parser
from swarm_cli.swarmctl import main as swarmctl
from swarm_cli.table import TextTable
from swarm_cli.verbs import verbs_of


def test_each_verb_is_in_one_group_or_unlisted():
    places = [*UNLISTED, *(verb for verbs in GROUPS.values() for verb in verbs)]
    assert [verb for verb in verbs_of(parser()) if places.count(verb) != 1] == [], "see swarm_cli/groups.py"


def test_the_help_lists_verbs_by_purpose_and_the_unlisted_ones_work():
    top = parser()
    text = top.format_help()
    assert text.index("Deploy a project:") < text.index("\n  rollback ") < text.index("Work with its services:")
    assert not any(f"\n  {verb} " in text for verb in UNLISTED)
    assert top.parse_args(["mesh"]).run


@pytest.mark.parametrize(
    ("program", "line", "end"),
    [
        (main, "deplyo", "`swarm` has no command 'deplyo'. Did you mean `swarm deploy`?"),
        (main, "-p shop drain", "Did you mean `swarm host drain`?"),
        (main, "env lss", "Did you mean `swarm env ls`?"),
        (main, "xyzzy", "See `swarm --help`."),
        (swarmctl, "volume mv db", "Did you mean `swarmctl volume move`?"),
    ],
)
def test_a_mistyped_verb_gets_one_line(program, line, end, capsys):
    with pytest.raises(SystemExit, match="2"):
        program(line.split())
    [said] = capsys.readouterr().err.splitlines()
    assert said.endswith(end)


def test_an_unknown_option_gets_the_usage_of_its_verb(capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["volume", "ls", "--rmi"])
    assert capsys.readouterr().err.startswith("usage: swarm volume ls")


@pytest.mark.parametrize(("line", "advice"), [("service ls", "swarm docker service ls"), ("rm web", "down SERVICE")])
def test_a_verb_of_docker_gets_what_to_type(line, advice, capsys):
    assert main(line.split()) == 2 and advice in capsys.readouterr().err


def test_an_omitted_argument_does_not_exclude_its_alternative():
    options = parser().parse_args(["volume", "move", "db", "--cancel"])
    assert options.cancel and options.node == ""


def test_a_verb_about_a_project_loads_no_library_for_tables():
    script = "import sys, swarm_cli.main as it; it.parser('ps'); sys.exit('rich' in sys.modules)"
    subprocess.run([sys.executable, "-c", script], check=True)


def test_a_row_is_one_line_of_plain_text():
    table = TextTable("NAME", "ERROR")
    table.add_row("database", "one\n[b]two\x1b[2J")
    assert str(table).splitlines() == ["NAME       ERROR", "database   one [b]two\\x1b[2J"]
