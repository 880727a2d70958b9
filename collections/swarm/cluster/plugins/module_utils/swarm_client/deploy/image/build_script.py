"""Says how a docker CLI runs a build: which builder it has, where the files are, and the script for a host. No I/O.

The CLI gets a folder with a copy of the build's files. It gets no archive, because the Dockerfile would have to be in
that archive, and BuildKit would let `COPY .` take it into the image.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence

from ...api.errors import ClientError
from ..desired import Recipe

FILES = "./swarm-build-files"
"""That folder, in a recipe's arguments. It has CONTEXT, the additional contexts, and perhaps OWN_DOCKERFILE."""
CONTEXT, OWN_DOCKERFILE = "context", "dockerfile/Dockerfile"
BUILDER_PROBE = ("build", "--help")
HEARTBEAT = "\0"
NO_CACHE, NO_IGNORE_FILE = "no-cache", "no-ignore-file"  # what makes the classic builder give the right files

# A new BUILDX_CONFIG keeps BuildKit from taking a file of an earlier build that has the same size and time.
# Without a terminal, only a failed write tells that the user is gone. So the script writes a HEARTBEAT each second.
_SCRIPT = r"""
exec 2>&1
set -e
logins=
folder=$(mktemp -d "${{TMPDIR:-/var/tmp}}/swarm-build.XXXXXX")
trap 'chmod -R u+rwX "$folder"; rm -rf "$folder" $logins' EXIT
trap 'exit 1' HUP INT PIPE TERM
cd "$folder"
[ -n "$BUILDX_BUILDER" ] || export BUILDX_CONFIG="$folder/buildx"
{preparation}
{command} &
build=$!
(trap '' PIPE; while sleep 1 >/dev/null; do printf '\0' || {{ kill $build; exit; }}; done) 2>/dev/null &
code=0
wait $build || code=$?
kill $! 2>/dev/null || :
exit $code
"""
_UNPACK = f"mkdir {FILES}; tar -xpzf - -C {FILES} --no-same-owner --warning=no-timestamp"
_LOG_IN = """logins=$(mktemp -d /dev/shm/swarm-build.XXXXXX)
ln -s "$HOME/.docker/cli-plugins" "$logins/cli-plugins"
export DOCKER_CONFIG="$logins"
printf %s {} > "$logins/config.json"
"""


def request_buildkit(recipe: Recipe, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variable with which CLI 20.10 uses its built-in BuildKit, if a build needs that and it suffices.

    Other builds do without, because engine 20.10 limits only the classic builder's memory."""
    needs_plugin = any(word.startswith(("--build-context=", "--no-cache-filter=")) for word in recipe["arguments"])
    is_wanted = recipe.get("buildkit_need") and not needs_plugin and not environment.get("DOCKER_BUILDKIT")
    return {"DOCKER_BUILDKIT": "1"} if is_wanted else {}


def shows_buildkit(answer: str) -> bool:
    """Return whether a CLI with this answer to BUILDER_PROBE uses BuildKit, by its plugin or by itself."""
    return "--secret" in answer


def require_classic_support(recipe: Recipe, place: str) -> None:
    """Raise ClientError if the classic builder would misread a build. `place` names the machine of the CLI."""
    if need := recipe.get("buildkit_need"):
        raise ClientError(
            f"cannot build {recipe['tags'][0]}: {need} needs BuildKit, but the docker CLI on {place} uses the classic "
            "builder",
            remedy="install Docker's plugin buildx there (the package docker-buildx or docker-buildx-plugin, with a "
            "CLI from version 23 on), and do not set DOCKER_BUILDKIT=0",
        )


def adapt_to_classic(recipe: Recipe, command: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the command for the classic builder, and the files in FILES that it must not get."""
    workarounds, adapted = recipe.get("classic_workarounds", ()), list(command)
    if NO_CACHE in workarounds:
        adapted.insert(adapted.index("--force-rm"), "--no-cache")
    return adapted, [f"{CONTEXT}/.dockerignore"] if NO_IGNORE_FILE in workarounds else []


def write_build_script(
    command: Sequence[str], environment: Mapping[str, str], *, omissions: Sequence[str] = (), docker_config: str = ""
) -> str:
    """Return a script for `sh` that unpacks FILES from its input, runs a build, and leaves nothing behind.

    `docker_config` replaces the host's config.json, and stays in memory."""
    steps = [f"export {name}={shlex.quote(value)}" for name, value in environment.items()]
    if any(FILES in word for word in command):
        steps.append(_UNPACK)
    steps += [f"rm -f {FILES}/{path}" for path in omissions]
    if docker_config:
        steps.append(_LOG_IN.format(shlex.quote(docker_config)))
    return _SCRIPT.format(preparation="\n".join(steps), command=shlex.join(command))
