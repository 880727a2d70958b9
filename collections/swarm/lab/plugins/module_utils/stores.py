"""The image store of a host's engine: `containerd`, the default from Docker 29 on, or `classic`.

The lab has no engine 29. A variable in the engine's unit gives an older engine the same default. So daemon.json stays
as on a rented server, and a test that replaces that file keeps the store.
"""

from __future__ import annotations

STORES = ("containerd", "classic")
_DROP_IN = "/etc/systemd/system/docker.service.d/lab-store.conf"
_SETTING = "[Service]\\nEnvironment=TEST_INTEGRATION_USE_SNAPSHOTTER=1\\n"


def switch_script(store: str) -> str:
    """A shell script that gives a host this store, and prints a line if the host had the other one.

    A running engine loses its containers, because it would no longer see them. Each store keeps its images.
    """
    if store == "containerd":
        done, change = f"test -e {_DROP_IN}", f"mkdir -p $(dirname {_DROP_IN}); printf '{_SETTING}' > {_DROP_IN}"
    else:
        done, change = f"test ! -e {_DROP_IN}", f"rm {_DROP_IN}"
    return f"""set -e
if {done}; then exit; fi
{change}
systemctl daemon-reload
if systemctl --quiet is-active docker; then
    docker ps --all --quiet | xargs --no-run-if-empty docker rm --force > /dev/null || true
    systemctl reset-failed docker
    systemctl restart docker
fi
echo changed
"""
