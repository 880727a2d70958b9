"""Checks that access keys can log in on this host: the system user, its file, and the settings that sshd has for it.

`sshd -T` prints the settings as the files have them. It cannot know a client's address, so it skips each
`Match Address`. PAM and firewalls are not checked.
"""

from __future__ import annotations

import os
import pwd
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from swarm_agent.model.stack.access import USER, ManagerLogin
from swarm_client.rules.ssh_settings import read_ssh_settings

from .authorized_keys import FILE

HOME = FILE.parent.parent
PROGRAM = f"/usr/local/sbin/{USER}"
SSHD_TIMEOUT = 15  # seconds

SshdSettings = Mapping[str, Sequence[str]]
"""The values of each keyword, which is in lower case."""


def check() -> ManagerLogin:
    """It blocks. The result lacks the host's name and address."""
    problems = _problems_of_user()
    try:
        settings = _ask_sshd()
    except subprocess.TimeoutExpired:
        return ManagerLogin(problems=problems, unchecked=[f"`sshd -T` did not answer within {SSHD_TIMEOUT} s"])
    except (OSError, subprocess.SubprocessError) as error:
        return ManagerLogin(problems=problems, unchecked=[f"cannot read the settings of sshd: {error}"])
    refusals, unchecked = judge(settings)
    port = int(settings["listenaddress"][0].split()[0].rpartition(":")[2])
    return ManagerLogin(port=port, host_keys=_host_keys(settings), problems=problems + refusals, unchecked=unchecked)


def _problems_of_user() -> list[str]:
    repair = "run `swarm upgrade` or site.yml"
    try:
        user = pwd.getpwnam(USER)
    except KeyError:
        return [f"it has no user {USER} yet; {repair}"]
    if user.pw_dir != str(HOME):
        return [f"its user {USER} was not created by the cluster; rename that user, and {repair}"]
    if user.pw_shell != PROGRAM or not os.access(PROGRAM, os.X_OK) or not FILE.parent.is_dir():
        return [f"the user {USER} lacks its login program or its home; {repair}"]
    return []


def _ask_sshd() -> SshdSettings:
    """-T needs the folder /run/sshd, which a server that starts on demand may lack. -G does not, but came in 9.3."""
    sshd, first_error = shutil.which("sshd") or "/usr/sbin/sshd", ""
    for mode in ("-T", "-GT"):
        command = [sshd, mode, "-C", f"user={USER}"]
        done = subprocess.run(command, capture_output=True, errors="replace", timeout=SSHD_TIMEOUT, check=False)
        if not done.returncode:
            return read_ssh_settings(done.stdout)
        first_error = first_error or done.stderr.strip() or f"exit code {done.returncode}"
    raise subprocess.SubprocessError(first_error)


def judge(settings: SshdSettings) -> tuple[list[str], list[str]]:
    """Why sshd refuses the user's keys, and what depends on the client."""

    def words(keyword: str) -> list[str]:
        return " ".join(settings.get(keyword.lower(), ())).split()

    problems, unchecked = [], []
    for keyword in ("AllowUsers", "AllowGroups", "DenyUsers", "DenyGroups"):  # the user's only group has its name
        matching = [pattern for pattern in words(keyword) if _matches(pattern.partition("@")[0])]
        is_for_all_clients = any(pattern.partition("@")[2] in ("", "*") for pattern in matching)
        if matching and not is_for_all_clients:
            unchecked.append(f"sshd allows or denies the login by the client's address: {keyword} {' '.join(matching)}")
        elif keyword.startswith("Deny") and matching:
            problems.append(f"sshd has {keyword} {matching[0]}; make it exclude {USER}")
        elif keyword.startswith("Allow") and words(keyword) and not matching:
            problems.append(f"sshd has {keyword} without {USER}; add it there")
    needed = {
        "PubkeyAuthentication yes": words("PubkeyAuthentication") == ["yes"],
        "AuthenticationMethods publickey": not {"any", "publickey"}.isdisjoint(words("AuthenticationMethods")),
        "AuthorizedKeysFile .ssh/authorized_keys": FILE in map(_expanded, words("AuthorizedKeysFile")),
        "ForceCommand none": words("ForceCommand") in ([], ["none"]),
        "ChrootDirectory none": words("ChrootDirectory") in ([], ["none"]),
    }
    problems += [f"sshd needs `{line}` under `Match User {USER}`" for line, is_met in needed.items() if not is_met]
    return problems, unchecked


def _matches(pattern: str) -> bool:
    return bool(re.fullmatch(re.escape(pattern).replace(r"\*", ".*").replace(r"\?", "."), USER))


def _expanded(path: str) -> Path:
    return HOME / path.replace("%h", str(HOME)).replace("%u", USER).removeprefix("~/")


def _host_keys(settings: SshdSettings) -> list[str]:
    """The public halves lie beside the private ones."""
    files = [Path(f"{path}.pub") for path in settings.get("hostkey", ()) if os.path.isfile(path)]
    return [" ".join(file.read_text(errors="replace").split()[:2]) for file in files if file.is_file()]
