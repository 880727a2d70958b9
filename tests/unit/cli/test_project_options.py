"""An alias puts the project's options before every verb, also before verbs that are not about a project."""

import functools
import json

import pytest

from swarm_cli.arguments import merge_shared
from swarm_cli.main import main, parser

ALIAS = "-f missing.yml -p shop --env-file missing.env --profile live --project-directory missing"
build_parser = functools.cache(parser)


@pytest.fixture(autouse=True)
def no_cluster(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/absent.sock")
    for name in ("DOCKER_CONTEXT", "SWARM_CLUSTER", "SWARM_HOST"):
        monkeypatch.delenv(name, raising=False)


def parse_line(line):
    options = build_parser().parse_args(line.split())
    return options, merge_shared(options)


@pytest.mark.parametrize(
    "line",
    [
        "ls", "status", "host drain a", "ui token ls", "secret create a", "offsite", "encryption", "encryption on",
        "--cluster live upgrade", "docker service ls", "volume copy --from a --replace b", "state backup", "route set",
        "disk prune --dry-run", "disk prune --volume shop_db", "disk prune --copy 1", "rebalance",
    ],
)  # fmt: skip
def test_a_verb_about_the_cluster_ignores_them_and_says_so(line):
    _options, note = parse_line(f"{ALIAS} {line}")
    assert parse_line(line)[1] == ""
    assert "--file, --project-name, --project-directory, --env-file, --profile" in note


@pytest.mark.parametrize("line", ["ps", "logs -f", "run web", "env ls", "volume rm db", "rebalance web"])
def test_a_verb_about_a_project_uses_them(line):
    options, note = parse_line(f"{ALIAS} {line}")
    assert (options.project_name, options.files, note) == ("shop", ["missing.yml"], "")


def test_the_start_of_a_shell_gets_no_note():
    assert parse_line(f"{ALIAS} completion bash")[1] == ""


@pytest.mark.parametrize(
    "line",
    [
        "disk prune --yes", "disk prune host1", "volume recover host1", "notify set a", "notify off", "offsite off",
        "offsite set a --keys-file b", "state off", "state set --repository a --password b", "encryption off",
        "state backup --expire-now", "route set access_log=", "docker volume prune", "docker compose down",
    ],
)  # fmt: skip
def test_a_verb_that_would_harm_other_projects_rejects_them(line):
    assert parse_line(line)[1] == ""
    for flag in ("--project-name", "--file"):
        with pytest.raises(ValueError, match=f"swarm {line.split()[0]}.*without {flag}"):
            parse_line(f"{flag} shop {line}")


@pytest.mark.parametrize(("line", "flag"), [("--dry-run volume rm a", "--dry-run"), ("secret rm a -f b", "-f")])
def test_no_other_option_is_ignored(line, flag, capsys):
    with pytest.raises(SystemExit, match="2"):
        main(line.split())
    assert f"unrecognized arguments: {flag}" in capsys.readouterr().err


def test_the_note_stays_out_of_a_pipe(capsys):
    assert main([*ALIAS.split(), "cluster", "ls", "--json"]) == 0
    printed = capsys.readouterr()
    assert json.loads(printed.out) == [] and "--project-name" in printed.err
