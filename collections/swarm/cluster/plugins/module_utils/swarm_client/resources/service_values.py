"""Converts swarm_service options to ServiceSpec values, and normalizes those values for comparison.

An UpdateConfig without parallelism means "all at once", but a missing UpdateConfig means "one at a time". So a new one
starts from Swarm's defaults (BLANKS). Published port 0 means "choose one". Images come back with the digest that a
client resolved. Servers omit empty values, and fill in "default" or "rprivate" for unset ones.
"""

from __future__ import annotations

import json
import re

from ..rules.values import size, text_of, texts
from .patch import Option, read, unordered

MODES = {
    "replicated": ("Replicated", "Replicas"),
    "global": ("Global", None),
    "replicated-job": ("ReplicatedJob", "TotalCompletions"),
    "global-job": ("GlobalJob", None),
}
_ROLLOUT = {"Parallelism": 1, "FailureAction": "pause", "Order": "stop-first"}
BLANKS = {"UpdateConfig": _ROLLOUT, "RollbackConfig": _ROLLOUT}


def image_name(image):
    """Normalize an image reference: `web` becomes `web:latest`, and a digest is kept only if there is no tag."""
    if not image:
        return image
    name, _at, digest = image.partition("@")
    last = name.rsplit("/", 1)[-1]
    if ":" in last or digest:
        return name if ":" in last else image
    return f"{name}:latest"


def env_list(env):
    """Convert the environment to the API format, NAME=VALUE."""
    return [f"{key}={text_of(value)}" for key, value in sorted(env.items())]


def hosts_list(hosts):
    """Convert extra hosts to the API format, "ADDRESS NAME"."""
    listed = {name: given if isinstance(given, list) else [given] for name, given in hosts.items()}
    return [f"{address} {name}" for name, addresses in sorted(listed.items()) for address in addresses]


def hosts_by_name(entries):
    """Sort extra hosts by name. The addresses of one name keep their order, because programs use the first."""
    return sorted(entries or [], key=lambda entry: entry.split()[1:])


def without_empty(values):
    """Drop empty values from a dict, as servers do."""
    return {key: value for key, value in values.items() if value not in (None, "", [], {}, 0, False)}


def ports(publish):
    """Convert published ports to the API format."""
    return [
        {
            "Protocol": port["protocol"],
            "TargetPort": port["target_port"],
            "PublishedPort": port["published_port"] or 0,
            "PublishMode": port["mode"],
            **({"Name": port["name"]} if port["name"] else {}),
        }
        for port in publish
    ]


def same_ports(found):
    """Normalize published ports for comparison."""
    return unordered(
        [
            (
                port.get("Protocol") or "tcp",
                port.get("TargetPort", 0),
                port.get("PublishedPort", 0),
                port.get("PublishMode") or "ingress",
                port.get("Name") or "",
            )
            for port in found or []
        ]
    )


def show_ports(found):
    """Format published ports for the diff."""
    return [f"{published or 'any'}:{target}/{protocol} {mode}"
            for protocol, target, published, mode, _name in same_ports(found)]  # fmt: skip


def mounts(wanted):
    """Convert mounts to the API format."""
    return [_mount(mount) for mount in wanted]


def _mount(mount):
    driver = mount["driver_config"] or {}
    bind = {
        "Propagation": mount["propagation"],
        "NonRecursive": mount["non_recursive"],
        "CreateMountpoint": mount["create_mountpoint"],
        "ReadOnlyNonRecursive": mount["read_only_non_recursive"],
        "ReadOnlyForceRecursive": mount["read_only_force_recursive"],
    }
    volume = {
        "NoCopy": mount["no_copy"],
        "Labels": texts(mount["labels"]),
        "Subpath": mount["subpath"],
        "DriverConfig": without_empty({"Name": driver.get("name"), "Options": texts(driver.get("options"))}),
    }
    tmpfs = {
        "SizeBytes": size(mount["tmpfs_size"]) if mount["tmpfs_size"] else 0,
        "Mode": octal(mount["tmpfs_mode"]) if mount["tmpfs_mode"] else 0,
        "Options": [option.split("=", 1) for option in mount["tmpfs_options"] or []],
    }
    return without_empty(
        {
            "Type": mount["type"],
            "Source": mount["source"],
            "Target": mount["target"],
            "ReadOnly": mount["readonly"],
            "Consistency": mount["consistency"],
            "BindOptions": without_empty(bind),
            "VolumeOptions": without_empty(volume),
            "TmpfsOptions": without_empty(tmpfs),
        }
    )


def same_mounts(found):
    """Normalize mounts for comparison. The default type is bind, and the default propagation is rprivate."""
    plain = []
    for mount in found or []:
        entry = dict(mount, Type=mount.get("Type") or "bind")
        bind = {key: value for key, value in (entry.get("BindOptions") or {}).items() if value != "rprivate"}
        plain.append(dict(entry, BindOptions=bind))
    return set_of_objects(plain)


def show_mounts(found):
    """Format mounts for the diff."""
    return sorted(
        f"{mount.get('Type', 'bind')} {_source_of(mount)}:{mount.get('Target')}{':ro' if mount.get('ReadOnly') else ''}"
        for mount in found or []
    )


def _source_of(mount):
    return "/".join(filter(None, (mount.get("Source"), read(mount, "VolumeOptions.Subpath"))))


def octal(text):
    """Parse a file mode in octal digits. Raises ValueError."""
    try:
        return int(str(text), 8)
    except ValueError:
        raise ValueError(f"{text!r} is not a file mode; write it in octal digits and quotes, such as '0444'") from None


def deep_canonical(value):
    """Recursively drop empty values from dicts."""
    if isinstance(value, dict):
        return without_empty({key: deep_canonical(part) for key, part in value.items()})
    if isinstance(value, list):
        return [deep_canonical(part) for part in value]
    return value


def set_of_objects(value):
    """Normalize and sort a list of objects whose order does not matter."""
    return sorted((deep_canonical(entry) for entry in value or []), key=_sort_key)


def _sort_key(entry):
    return json.dumps(entry, sort_keys=True)  # servers return keys in their own order


def capabilities(names):
    """Normalize capabilities as servers store them: upper case, with the prefix CAP_."""
    upper = [name.upper() for name in names or []]
    return sorted(name if name == "ALL" or name.startswith("CAP_") else f"CAP_{name}" for name in upper)


def health_test(test):
    """Convert a health check command. A single item other than NONE runs in a shell; other lists stay unchanged."""
    return ["CMD-SHELL", test[0]] if len(test) == 1 and test[0] != "NONE" else list(test)


def constraints(found):
    """Normalize constraints for comparison: sort them and remove white space around operators."""
    return sorted(re.sub(r"\s*(==|!=)\s*", r"\1", text.strip()) for text in found or [])


def ulimits(wanted):
    """Convert ulimits to the API format. The hard limit defaults to the soft limit."""
    return [
        {
            "Name": entry["name"],
            "Soft": entry["soft"],
            "Hard": entry["soft"] if entry["hard"] is None else entry["hard"],
        }
        for entry in wanted
    ]


def generic_resources(wanted):
    """Convert user-defined resources, such as GPUs, to the API format. Each value is a count or a name."""
    result = []
    for kind, value in sorted(wanted.items()):
        for item in value if isinstance(value, list) else [value]:
            counted = str(item).isdecimal()
            key = "DiscreteResourceSpec" if counted else "NamedResourceSpec"
            result.append({key: {"Kind": kind, "Value": int(item) if counted else str(item)}})
    return result


def spreads(names):
    """Convert placement preferences to the API format."""
    return [{"Spread": {"SpreadDescriptor": name}} for name in names]


def show_spreads(found):
    """Format placement preferences for the diff."""
    return [read(entry, "Spread.SpreadDescriptor") for entry in found or []]


def platforms(names):
    """Convert platforms such as linux/amd64 to the API format."""
    pairs = [name.partition("/") for name in names]
    return [{"OS": system, "Architecture": architecture} for system, _slash, architecture in pairs]


def networks(wanted):
    """Convert networks to the API format. The caller must first replace their names with ids."""
    return [
        without_empty(
            {"Target": entry["name"], "Aliases": entry["aliases"] or [], "DriverOpts": texts(entry["driver_opts"])}
        )
        for entry in wanted
    ]


def show_references(kind):
    """Return a function that formats secrets or configs for the diff, each with its name and target file."""

    def show(found):
        return sorted(
            f"{entry.get(kind + 'Name')} at {read(entry, 'File.Name') or 'the runtime'}" for entry in found or []
        )

    return show


def credential_spec(given):
    """Where the runtime finds credentials: exactly one of config, file, registry."""
    return without_empty({"Config": given["config"], "File": given["file"], "Registry": given["registry"]})


def selinux(given):
    """SELinux labels of the container."""
    words = {"User": "user", "Role": "role", "Type": "type", "Level": "level", "Disable": "disable"}
    return without_empty({key: given[name] for key, name in words.items()})


def seccomp(given):
    """Convert the seccomp options to the API format. A given profile implies the mode "custom"."""
    return without_empty({"Mode": "custom" if given["profile"] else given["mode"], "Profile": given["profile"]})


def default_word(word):
    """Treat "default" as unset, because servers fill it in for unset values."""
    return "" if word == "default" else word or ""


def mode_of(spec):
    """Return the service's mode as a value of the `mode` option."""
    present = spec.get("Mode") or {"Replicated": {}}
    for word, (key, _count) in MODES.items():
        if key in present:
            return word
    return "replicated"


def mode_options(mode):
    """Return the options whose path depends on the mode."""
    key, count = MODES[mode]
    options = [Option("replicas", f"Mode.{key}.{count}", default=1)] if count else []
    if mode == "replicated-job":
        options.append(Option("max_concurrent", f"Mode.{key}.MaxConcurrent", default=1))
    return options


NAMESPACES = ("pid", "ipc")
LABEL_OPTIONS = {
    name: f"swarm.task.{name}" for name in ("devices", "privileged", "shm_size", "runtime", "gpus", *NAMESPACES)
}


def with_label_options(params, found):
    """Return the parameters with the LABEL_OPTIONS merged into `labels`. An empty option removes its label. `found`
    holds the service's current labels. Those of omitted options are kept, and all if `labels` is omitted."""
    given = {LABEL_OPTIONS[name]: params[name] for name in LABEL_OPTIONS if params.get(name) is not None}
    given.update({LABEL_OPTIONS[name]: "" for name in NAMESPACES if params.get(name) == "private"})
    if not given and params["labels"] is None:
        return params
    stored = {name: found[name] for name in LABEL_OPTIONS.values() if name in found}
    kept = found if params["labels"] is None else {**stored, **params["labels"]}
    labels = {name: text for name, text in kept.items() if name not in given}
    for name, value in given.items():
        if value is True:
            labels[name] = "true"
        elif value:
            labels[name] = ",".join(value) if isinstance(value, list) else value
    return dict(params, labels=labels)
