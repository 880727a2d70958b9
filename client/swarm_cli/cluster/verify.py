"""`swarm volume verify`."""

from __future__ import annotations

import time

import msgspec
from rich.console import Console

from swarm_agent.model.backup.backups import STATE
from swarm_agent.model.backup.proofs import ProofHealth, ProofOutcome, ProofVerdict
from swarm_cli.verbs import Commands, add_json, add_verb
from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError

from . import backup_jobs as jobs


def add_commands(actions: Commands) -> None:
    parser = add_verb(actions, "verify", verify, "prove that the newest backup works")
    add_json(parser)
    parser.add_argument("name", metavar="VOLUME")
    either = parser.add_mutually_exclusive_group()
    either.add_argument("--node", default="", help="the host for the proof (default: not the owner, if possible)")
    either.add_argument("--last", action="store_true", help="show the last proof instead")
    either.add_argument("--cancel", action="store_true", help="end the running proof instead")


def verify(client: Client, console: Console, name: str, node: str, last: bool, cancel: bool, as_json: bool) -> None:
    """Restore the newest backup into a scratch folder, start the service on it without a network, and remove both.

    The volume and its tasks are left alone. The command fails if the proof fails or has to be postponed.
    The proof goes on if you interrupt this command.
    """
    if cancel:
        client.delete(jobs.path(name, "proof"))
        console.print(f"{name}: cancelled")
        return
    steps = Console(quiet=True) if as_json else console
    outcome = _last(client, steps, name) if last else _prove(client, steps, name, node)
    if as_json:
        console.print_json(data=msgspec.to_builtins(outcome))
    _show(steps, name, outcome)


def _prove(client: Client, console: Console, name: str, node: str) -> ProofOutcome:
    started = jobs.start(client, console, name, "proof", {"Node": node})
    backup = jobs.described(started["Snapshot"] | ({"Dump": False} if name == STATE else {}))
    console.print(f"{name}: proving {backup} on {started['Hostname']}")
    phase = ""
    while True:
        health = _read(client, name)
        if health.last is not None and health.last.run == started["Job"]:
            return health.last
        if health.run is None or health.run.id != started["Job"]:
            raise ClientError("the proof's result is not known", remedy=f"see swarm volume verify {name} --last")
        if health.run.phase != phase:
            phase = health.run.phase
            console.print(f"{name}: {phase}")
        time.sleep(jobs.POLL)


def _read(client: Client, name: str) -> ProofHealth:
    """It outlasts an election."""
    deadline = time.monotonic() + jobs.PATIENCE
    while True:
        try:
            return msgspec.convert(client.get(jobs.path(name, "proof")), ProofHealth)
        except ClientError as error:
            if time.monotonic() > deadline:
                advice = f"the proof may still run, see swarm volume verify {name} --last"
                raise ClientError(f"{error.text}; {advice}") from None
            time.sleep(1)


def _last(client: Client, console: Console, name: str) -> ProofOutcome:
    health = msgspec.convert(client.get(jobs.path(name, "proof")), ProofHealth)
    outcome = health.failure or health.proven or health.last
    console.print(f"Next proof: {jobs.moment(health.next_at) if health.next_at else 'only on demand'}")
    if health.state == "overdue":
        console.print(f"Warning: {health.problem}")
    if outcome is None:
        raise ClientError(f"no backup of {name} has been proven", remedy=f"run swarm volume verify {name}")
    console.print(f"Last proof: {jobs.moment(outcome.ended_at)}")
    return outcome


def _show(console: Console, name: str, outcome: ProofOutcome) -> None:
    """Raises ClientError unless the proof has succeeded."""
    for sentence in outcome.repairs:
        console.print(f"{name}: {sentence}")
    if outcome.output:
        console.print("The last output:")
        for line in outcome.output.splitlines():
            console.print(f"  {line}")
    if outcome.verdict is ProofVerdict.FAILED:
        raise ClientError(
            f"{name}: {outcome.text}\nFor the next steps, see docs/reference/proofs.md#after-a-failed-proof"
        )
    if not outcome.verdict.is_success or outcome.snapshot is None:
        raise ClientError(f"{name}: {outcome.text}")
    backup = outcome.snapshot.id[: jobs.ID]
    console.print(f"{name}: {outcome.hostname} restored backup {backup} in {outcome.restore_seconds:.1f} s")
    console.print(f"{name}: {outcome.verdict}: {outcome.text}")
