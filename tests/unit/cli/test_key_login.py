"""Both ends of a key's login: the variables of `swarm`, and the login program."""

from __future__ import annotations

import contextlib
import os
import pwd
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import access_user

from swarm_agent.model.stack.access import USER
from swarm_agent.node import authorized_keys, ssh_login
from swarm_client.api.errors import ClientError
from swarm_client.transport import identity, target
from swarm_client.transport.manager import connect_manager
from tests.support import sftp
from tests.support.deploying import environment
from tests.support.waiting import eventually

A, B = "ssh://swarm-access@192.0.2.1", "ssh://swarm-access@192.0.2.2:2222"
PRIVATE = "-----BEGIN OPENSSH PRIVATE KEY-----\nsecret\n-----END OPENSSH PRIVATE KEY-----\n"


def test_the_command_the_module_and_the_agent_mean_the_same_user() -> None:
    assert target.USER == access_user.USER == USER
    assert (ssh_login.PROGRAM, str(authorized_keys.FILE.parent)) == (access_user.PROGRAM, access_user.KEYS_FOLDER)


def test_another_user_of_that_name_is_left_alone_with_a_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pwd, "getpwnam", lambda name: SimpleNamespace(pw_dir=f"/home/{name}"))
    warnings: list[str] = []
    user = access_user.AccessUser(SimpleNamespace(warn=warnings.append), "/run/swarm-agent/docker.sock")
    assert not user.actions and not user.needs_restart and "another user" in warnings[0]
    assert re.search(r"swarm-access .*rename", ssh_login.check().problems[0])


def test_swarm_host_lists_managers_and_wins_over_docker_host(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", "tcp://docker:2375")
    monkeypatch.setenv("SWARM_HOST", f"{A}, {B}\n")
    assert [it.url for it in target.find_target(None, None, None).endpoints] == [A, B]
    assert [it.url for it in target.find_target(B, None, None).endpoints] == [B]


@pytest.mark.parametrize(
    ("variables", "reason"),
    [
        ({"SWARM_HOST": ""}, r"SWARM_HOST .*empty"),
        ({"SWARM_HOST": f"'{A}'"}, r"SWARM_HOST .*quote"),
        ({"SWARM_HOST": A, "SWARM_CLUSTER": "lab"}, r"SWARM_CLUSTER .*SWARM_HOST"),
        ({"SWARM_HOST": f"{A},192.0.2.2"}, r"192\.0\.2\.2.*ssh://\[USER@\]HOST"),
        ({"SWARM_HOST": f"{A},ssh://root@192.0.2.2"}, r"all managers .*swarm-access"),
    ],
)
def test_a_doubtful_list_is_refused(variables: dict[str, str], reason: str, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    with pytest.raises(ClientError, match=reason):
        target.find_target(None, None, None)


@pytest.mark.parametrize("start", ["", "\ufeff"])
@pytest.mark.parametrize("as_file", [False, True])
def test_ssh_gets_a_private_and_complete_copy(
    as_file: bool, start: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pasted = start + PRIVATE.strip().replace("\n", "\r\n")
    (tmp_path / "given").write_text(pasted)
    monkeypatch.setenv(identity.KEY, str(tmp_path / "given") if as_file else pasted)
    with contextlib.ExitStack() as stack:
        copy = Path(identity.prepare_ssh_options(str(tmp_path), stack)[1])
        assert (copy.read_bytes(), copy.stat().st_mode & 0o777) == (PRIVATE.encode(), 0o600)


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("", "empty"),
        ("secret" * 100, "neither"),
        ("/dev/null", "does not hold"),
        ("ssh-ed25519 AAAAC3Nz ci", "public key"),
        (PRIVATE.replace("\n", " "), "line breaks"),
        (f"'{PRIVATE}'", "quote"),
    ],
)
def test_a_bad_key_is_refused_and_not_shown(
    value: str, reason: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(identity.KEY, value)
    with pytest.raises(ClientError, match=f"{identity.KEY}.*{reason}") as refusal:
        identity.prepare_ssh_options(str(tmp_path), contextlib.ExitStack())
    assert "secretsecret" not in str(refusal.value)


JOB = """
import contextlib, sys
from swarm_client import memory_files
from swarm_client.transport.identity import prepare_ssh_options
if sys.argv[2] == "macOS":
    memory_files._libc = object()
print(prepare_ssh_options(sys.argv[1], contextlib.ExitStack())[1], flush=True)
input()
"""


def make_key(path: Path, passphrase: str, *options: str) -> str:
    subprocess.run(["ssh-keygen", "-q", "-t", "ecdsa", "-N", passphrase, "-f", path, *options], check=True)
    return str(path)


@pytest.mark.parametrize("system", ["Linux", "macOS"])
def test_a_killed_job_leaves_no_key(system: str, tmp_path: Path) -> None:
    folder, variables = tmp_path / "job", environment(SWARM_SSH_KEY=make_key(tmp_path / "key", ""))
    folder.mkdir()
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(
        [sys.executable, "-c", JOB, folder, system], env=variables, start_new_session=True, **pipes
    ) as job:
        subprocess.run(["ssh-keygen", "-y", "-f", job.stdout.readline().strip()], check=True)
        assert any(folder.iterdir()) == (system == "macOS")
        os.killpg(job.pid, signal.SIGKILL)
    eventually(lambda: not any(folder.iterdir()))


@pytest.mark.parametrize(("passphrase", "options"), [("", []), ("hidden", []), ("hidden", ["-mPEM"])])
def test_a_key_with_a_passphrase_is_not_called_removed(
    passphrase: str, options: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with sftp.on_loopback(tmp_path) as (address, keys):
        monkeypatch.setenv(identity.KEY, make_key(tmp_path / "key", passphrase, *options))
        monkeypatch.setenv(identity.KNOWN_HOSTS, keys.splitlines()[-1])
        managers = target.find_target(address.replace("sftp://nobody", f"ssh://{USER}"), None, None)
        reason = "SWARM_SSH_KEY has a passphrase" if passphrase else "the key was removed"
        with pytest.raises(ClientError, match=reason), connect_manager(managers):
            pass


@pytest.fixture
def program(tmp_path: Path) -> Path:
    path = tmp_path / "login"
    path.write_text(access_user.program_text(str(tmp_path / "docker.sock")))
    path.chmod(0o755)
    return path


def test_the_login_program_sends_the_id_and_copies_bytes_past_the_end_of_its_input(program: Path) -> None:
    data = b"POST" + os.urandom(1 << 20)  # a leading zero byte would mean sftp
    given, answer = program.with_name("in"), program.with_name("out")
    given.write_bytes(data)
    with (
        socket.create_server(str(program.with_name("access.sock")), family=socket.AF_UNIX) as agent,
        given.open("rb") as stdin,
        answer.open("wb") as stdout,
        subprocess.Popen([program, "-c", "key1"], stdin=stdin, stdout=stdout) as login,
    ):
        agent.settimeout(30)
        with agent.accept()[0] as connection, connection.makefile("rb") as received:
            assert received.read() == b"key1\n" + data
            connection.sendall(data)
    assert (login.returncode, answer.read_bytes()) == (0, data)


@pytest.mark.parametrize(
    ("arguments", "said"), [([], "no shell"), (["-c", "ls /"], "no shell"), (["-c", "key1"], "is swarm-agent running")]
)
def test_the_login_program_says_why_it_ends(program: Path, arguments: list[str], said: str) -> None:
    done = subprocess.run([program, *arguments], input="GET", capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (1, "") and said in done.stderr


def test_the_login_program_does_not_let_sftp_wait_for_an_answer(program: Path) -> None:
    greeting = b"\0\0\0\5\1\0\0\0\3"
    done = subprocess.run([program, "-c", "key1"], input=greeting, capture_output=True, check=False)
    assert done.returncode == 1 and b"no sftp" in done.stderr
