"""The lab verifies Debian's packages on a machine whose apt trusts none of Debian's keys, as on Ubuntu."""

import shlex

import pytest
from ansible_collections.swarm.lab.plugins.module_utils import image
from ansible_collections.swarm.lab.plugins.module_utils.releases import NEWEST

from tests.support.labkit import ROOT, run

pytestmark = pytest.mark.lab
SCRIPTS = ROOT / "roles" / "lab" / "files" / "host-image"


def without_trust(*command):
    """Run a command that sees no trusted keys of apt, and no gpg with which mmdebstrap could look for others."""
    hide = "mount -t tmpfs none /etc/apt/trusted.gpg.d; ! gpg=$(command -v gpg) || mount --bind /dev/null $gpg"
    return run(["unshare", "--mount", "sh", "-ec", f"{hide}; {shlex.join(map(str, command))}"], timeout=300)


def test_the_hosts_packages_are_verified(tmp_path):
    command = image.mmdebstrap(image.Recipe(SCRIPTS, NEWEST), "tar", tmp_path)
    keys = [word for word in command if word.startswith("--keyring")]
    done = without_trust(
        "mmdebstrap", "--simulate", "--variant=extract", "--include=hello", *keys, "trixie", "/dev/null"
    )
    assert "success" in done.err


def test_the_newer_engines_packages_are_verified(tmp_path):
    for folder in ("etc/apt/sources.list.d", "etc/apt/preferences.d", "var/lib/apt/lists", "var/cache/apt"):
        (tmp_path / folder).mkdir(parents=True)
    run([str(SCRIPTS / "newer-engine"), str(tmp_path), image.Recipe(SCRIPTS, NEWEST).release.newer, "990"])
    without_trust("apt-get", f"-oDir={tmp_path}", "-oAPT::Sandbox::User=root", "update", "--error-on=any")
    assert any(tmp_path.glob("var/lib/apt/lists/*_Packages*"))
