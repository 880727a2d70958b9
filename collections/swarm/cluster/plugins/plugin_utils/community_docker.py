# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Translates the options of community.docker tasks to the options of this collection.

Each translator takes a task's options and returns those of our module. Our own and shared options pass through. `read`
returns the content of a file on the host. An option without a counterpart raises ValueError with advice.
"""

from __future__ import annotations

import base64
import shlex

from ansible.module_utils.parsing.convert_bool import BOOLEANS, boolean
from ansible.utils.display import Display

DEFAULT_SOCKETS = ("unix:///var/run/docker.sock", "unix:///run/docker.sock")
TLS = ("api_version", "ca_path", "client_cert", "client_key", "tls", "tls_hostname", "use_ssh_client", "validate_certs")


def service(given, read):
    """Translate the options of docker_swarm_service."""
    options = connection(given)
    if "resolve_image" in options and (resolve := str(options["resolve_image"] or False).lower()) in BOOLEANS:
        options["resolve_image"] = "always" if boolean(resolve) else "never"
    if options.get("replicas") == -1:  # keeps the replica count
        del options["replicas"]
    if "command" in options and isinstance(options["command"], str):
        options["command"] = shlex.split(options["command"])
    if "env" in options or "env_files" in options:
        options["env"] = environment(options.get("env"), options.pop("env_files", None), read)
    if "networks" in options:
        options["networks"] = [network_of(entry) for entry in listed(options["networks"])]
    if "mounts" in options:
        options["mounts"] = [mount(entry) for entry in options["mounts"] or []]
    for kind in ("secret", "config"):
        if f"{kind}s" in options:
            options[f"{kind}s"] = [reference(entry, kind) for entry in options[f"{kind}s"] or []]
    if "preferences" in (options.get("placement") or {}):
        placement = dict(options["placement"])
        placement["spread"] = [entry["spread"] for entry in placement.pop("preferences") or []]
        options["placement"] = placement
    if isinstance((options.get("healthcheck") or {}).get("test"), str):
        options["healthcheck"] = {**options["healthcheck"], "test": [options["healthcheck"]["test"]]}
    return options


def network(given, read):
    """Translate the options of docker_network."""
    options = renamed(
        connection(given),
        {"network_name": "name", "enable_ipv6": "ipv6", "ipam_config": "subnets", "force": "recreate"},
    )
    refuse(options, {"scope": "swarm", "enable_ipv4": True, "ipam_driver": "default", "config_only": False},
           "cluster networks are overlay networks with IPv4")  # fmt: skip
    refuse(options, dict.fromkeys(("connected", "containers", "appends", "incremental", "config_from")),
           "attach containers with docker network connect")  # fmt: skip
    if options.get("subnets"):
        options["subnets"] = [subnet(entry) for entry in options["subnets"]]
    return options


def blob(given, read):
    """Translate the options of docker_secret, and most of docker_config."""
    options = renamed(connection(given), {"rolling_versions": "versioned"})
    if options.get("data_src"):
        options["data_base64"] = base64.b64encode(read(options.pop("data_src"))).decode()
    if options.pop("data_is_b64", False):
        options["data_base64"] = options.pop("data")
    if options.pop("template_driver", None):
        options["template"] = True
    return options


def config(given, read):
    """Translate the options of docker_config."""
    options = blob(given, read)
    options.pop("force", None)
    return options


def stack(given, read):
    """Translate the options of docker_stack. The action plugin reads its compose files from the host."""
    options = connection(given)
    for name in ("absent_retries", "absent_retries_interval", "cli_context", "docker_cli"):
        options.pop(name, None)
    if "detach" in options:
        options["wait"] = not options.pop("detach")
    return options


WORDS = {
    "swarm_service": service,
    "swarm_network": network,
    "swarm_secret": blob,
    "swarm_config": config,
    "swarm_stack": stack,
}


def connection(given):
    """Drop the TLS options and convert docker_host to `socket`. Modules reach a manager only by a local socket."""
    options = {name: value for name, value in given.items() if name not in TLS}
    host = options.pop("docker_host", None)
    if host and host not in DEFAULT_SOCKETS:
        if not host.startswith("unix://"):
            raise ValueError(
                f"docker_host {host} is not a socket on the host; run the task on a manager, without docker_host"
            )
        options["socket"] = host[len("unix://") :]
    return options


def renamed(options, names):
    """Rename options according to `names`."""
    return {names.get(name, name): value for name, value in options.items()}


def refuse(options, harmless, why):
    """Remove unsupported options. Raises ValueError if one is set to anything but its `harmless` value."""
    for name, value in harmless.items():
        found = options.pop(name, None)
        if found and found != value:
            raise ValueError(f"{name}: {found!r} is not supported: {why}")


def listed(value):
    """Return a list from a list, a comma-separated string or None."""
    return [part.strip() for part in value.split(",")] if isinstance(value, str) else value or []


def environment(given, files, read):
    """Merge the environment into a dict. Later files override earlier ones, and `given` overrides all files."""
    found = {name: value for path in listed(files) for name, value in read_env_file(read(path), path).items()}
    if isinstance(given, dict):
        return {**found, **given}
    return {**found, **dict(entry.split("=", 1) if "=" in entry else (entry, "") for entry in listed(given))}


def read_env_file(data, path):
    """Return the variables of a raw env file. Few tasks have one, so the parser loads late."""
    from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.compose import nodes, variables

    findings = nodes.Findings()
    found = variables.parse_env_file(data, path, {}, findings, raw=True, keeps_spaces=True)
    for warning in findings.warnings:
        Display().warning(warning)
    return found


def network_of(entry):
    """Translate a service's network, given as a name or a dict."""
    return {"name": entry} if isinstance(entry, str) else renamed(entry, {"options": "driver_opts"})


def octal(mode):
    """Return a file mode as octal digits. YAML parses an unquoted 0444 as an integer."""
    return format(mode, "04o") if isinstance(mode, int) else mode


def reference(entry, kind):
    """Translate a service's secret or config. The id is dropped: the name is enough, and the id may be stale."""
    found = renamed(entry, {f"{kind}_name": "name", "filename": "target"})
    found.pop(f"{kind}_id", None)
    return {**found, "mode": octal(found["mode"])} if found.get("mode") is not None else found


def mount(entry):
    """Translate a mount. If the source is an absolute path, the type defaults to bind."""
    found = dict(entry)
    if str(found.get("source", "")).startswith("/"):
        found.setdefault("type", "bind")
    return {**found, "tmpfs_mode": octal(found["tmpfs_mode"])} if found.get("tmpfs_mode") is not None else found


def subnet(entry):
    """An address range of a network."""
    found = renamed(entry, {"iprange": "ip_range"})
    refuse(found, {"aux_addresses": None}, "the cluster allocates all addresses of a subnet")
    return found
