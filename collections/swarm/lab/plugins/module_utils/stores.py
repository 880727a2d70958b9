"""The image store of a host's engine: `containerd`, the default from Docker 29 on, or `classic`.

A drop-in of the engine's unit chooses a store that is not the engine's default. So daemon.json stays as on a rented
server, and a test that replaces that file keeps the store. Before 29 the drop-in sets a variable, and from 29 a flag.
"""

from __future__ import annotations

STORES = ("containerd", "classic")
DROP_IN = "/etc/systemd/system/docker.service.d/lab-store.conf"
_BEFORE_29 = {"containerd": "TEST_INTEGRATION_USE_SNAPSHOTTER=1", "classic": "TEST_INTEGRATION_USE_SNAPSHOTTER="}


def store_flag(store: str) -> str:
    """Return the flag that gives dockerd this store, from version 28 on."""
    return f"--feature=containerd-snapshotter={'true' if store == 'containerd' else 'false'}"


def switch_script(store: str) -> str:
    """A shell script that gives a host this store, and prints a line if the host had the other one.

    A running engine loses its containers, because it would no longer see them. Each store keeps its images.
    """
    return f"""set -e
major=$(dockerd --version 2>/dev/null | grep -o '[0-9][0-9]*' | head -n 1)
if [ "${{major:-0}}" -ge 29 ]; then
    current=containerd setting=DOCKER_OPTS={store_flag(store)}
else
    current=classic setting={_BEFORE_29[store]}
fi
if grep -qs classic {DROP_IN}; then current=classic; elif [ -e {DROP_IN} ]; then current=containerd; fi
if [ $current = {store} ]; then exit; fi
mkdir -p $(dirname {DROP_IN})
printf '# {store}\\n[Service]\\nEnvironment=%s\\n' $setting > {DROP_IN}
systemctl daemon-reload
if systemctl --quiet is-active docker; then
    docker ps --all --quiet | xargs --no-run-if-empty docker rm --force > /dev/null || true
    systemctl reset-failed docker
    systemctl restart docker
fi
echo changed
"""
