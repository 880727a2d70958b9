"""`parse_answer` matches names at run time, so mypy cannot see that the agent has renamed a field. These tests do."""

import dataclasses
import json
import re
import typing
from pathlib import Path

import msgspec
import pytest

import swarm_client
from swarm_agent.model.backup import backup_api, backups, reads
from swarm_agent.model.host import survey
from swarm_agent.model.stack import deployments, variables
from swarm_client.operations import backup_reads, volume_recovery
from swarm_client.resources import backup_jobs, backup_lists, origins, variable_history
from swarm_client.resources.inputs import Inputs
from swarm_client.resources.survey import HostSurvey

STRUCTS = {
    backup_jobs.Outcome: backups.JobOutcome,
    backup_jobs.RestorePlan: backup_api.Started,
    backup_jobs.Started: backup_api.Started,
    backup_lists.BackupList: backup_api.Backups,
    backup_reads.Placement: reads.PlacedFiles,
    HostSurvey: survey.HostSurvey,
    variable_history.Record: variables.VariableRecord,
    volume_recovery.LostVolume: backup_api.Recovery,
}
WITHOUT_STRUCT = {"KeyChange"}  # the agent answers with a plain dict
SET_BY_CLIENT = {"Placement.undo", "LostVolume.allow_mix", "LostVolume.search_failure"}


def unwrap(hint):
    """Return the type within a list, a tuple or an optional value."""
    return unwrap(typing.get_args(hint)[0]) if typing.get_args(hint) else hint


def list_unmatched(kind, struct):
    """Return the fields of a dataclass, and of those within it, that the struct does not fill."""
    sent = {field.encode_name.lower(): field.type for field in msgspec.structs.fields(struct)}
    unmatched = []
    for name, hint in typing.get_type_hints(kind).items():
        key, inner, title = name.replace("_", ""), unwrap(hint), f"{kind.__name__}.{name}"
        if name == "json" or title in SET_BY_CLIENT:
            continue
        if key not in sent:
            unmatched.append(title)
        elif dataclasses.is_dataclass(inner) and inner is not kind:
            unmatched += list_unmatched(inner, unwrap(sent[key]))
    return unmatched


def test_each_field_has_a_counterpart_in_the_agent():
    sources = "".join(path.read_text() for path in Path(swarm_client.__file__).parent.rglob("*.py"))
    parsed = set(re.findall(r"parse_answer\(\s*(?:\w+\.)?([A-Z]\w+)", sources))
    assert parsed == {kind.__name__ for kind in STRUCTS} | WITHOUT_STRUCT
    assert [title for kind, struct in STRUCTS.items() for title in list_unmatched(kind, struct)] == []


@pytest.mark.parametrize(
    "revision",
    [
        origins.Revision(),
        origins.Revision(
            "ann@laptop",
            "1a2b",
            3,
            origins.Source("example.org/shop", ("0f0f",), "web"),
            origins.Lineage(("1a2b", "0f0f"), 17, "main"),
            Inputs(("laptop",), "project", {"compose.yaml": "project"}, {"TAG": "environment"}),
        ),
    ],
)
def test_a_revision_comes_back_from_the_history(revision):
    beginning = msgspec.convert(origins.make_beginning("shop", revision, {}), deployments.Beginning)
    stored = deployments.Deployment(**msgspec.structs.asdict(beginning))
    entry = origins.parse_entry(json.loads(msgspec.json.encode(stored)))
    assert {name: getattr(entry, name) for name in vars(revision)} == vars(revision)
