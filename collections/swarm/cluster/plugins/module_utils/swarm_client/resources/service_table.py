"""The options of swarm_service: names, descriptions, accepted values and paths in a ServiceSpec.

The module's argument spec, documentation (doc_fragments/service.py) and plan all derive from this table.
"""

from __future__ import annotations

from ..rules.values import SECOND, cpus, duration, format_duration, format_size, size, texts
from . import service_values as sv
from .fields import Field, options
from .patch import unordered

_TASK = "TaskTemplate"
_SPEC = "TaskTemplate.ContainerSpec"
_DURATION_HELP = "as a duration such as V(10s) or V(1m30s)."


def _text(name, describe, place="", **more):
    return Field(name, describe, "str", place, **{"empty": "", **more} if place else more)


def _texts(name, describe, place="", **more):
    return Field(name, describe, "list", place, elements="str", **{"empty": [], **more} if place else more)


def _flag(name, describe, place="", **more):
    return Field(name, describe, "bool", place, **{"empty": False, **more} if place else more)


def _number(name, describe, place="", empty=0, **more):
    return Field(name, describe, "int", place, empty=empty, **more)


def _time(name, describe, place, empty=0, **more):
    return Field(name, f"{describe}, {_DURATION_HELP}", "str", place, duration, empty, show=format_duration, **more)


def _pairs(name, describe, place=""):
    return Field(name, describe, "dict", place, texts, {}) if place else Field(name, describe, "dict")


def _group(name, describe, *fields):
    return Field(name, describe, "dict", fields=fields)


def _items(name, describe, place, *fields, **more):
    return Field(name, describe, "list", place, elements="dict", empty=[], fields=fields, **more)


def _rollout(name, place, describe, verb, actions):
    return _group(
        name,
        describe,
        _number("parallelism", f"Number of tasks to {verb} at once. V(0) means all.", f"{place}.Parallelism", 1),
        _time("delay", "Delay between batches of tasks", f"{place}.Delay"),
        _text("failure_action", "Action to take if a task fails.", f"{place}.FailureAction", empty="pause",
              choices=actions),
        _time(
            "monitor", "Time to monitor each task for failure", f"{place}.Monitor", 5 * SECOND,
            canonical=lambda value: value or 5 * SECOND,
        ),
        Field("max_failure_ratio", "Fraction of tasks that may fail.", "float", f"{place}.MaxFailureRatio", empty=0,
              canonical=float),
        _text("order", "Whether the old task stops first or the new one starts first.", f"{place}.Order",
              empty="stop-first", choices=("stop-first", "start-first")),
    )  # fmt: skip


def _files(kind, describe, where, *more):
    return _items(
        f"{kind}s",
        f"{describe}. Replaces the existing list.",
        f"{_SPEC}.{kind.capitalize()}s",
        Field(
            "name", f"Name of the {kind}. The plain name of a versioned one means its latest version.", required=True
        ),
        Field("target", f"File name in the container. The default is {where}."),
        Field("uid", "User ID of the file's owner.", default="0"),
        Field("gid", "Group ID of the file.", default="0"),
        Field("mode", "File mode in octal.", default="0444"),
        *more,
        canonical=sv.set_of_objects,
        show=sv.show_references(kind.capitalize()),
        no_log=False if kind == "secret" else None,
    )


_CONTAINER = (
    _text("image", "Container image. Required to create a service. The default tag is V(latest).",
          f"{_SPEC}.Image", canonical=sv.image_name),
    _texts("command", "Replaces the image's entrypoint.", f"{_SPEC}.Command"),
    _texts("args", "Replaces the image's command.", f"{_SPEC}.Args"),
    Field("env", "Environment variables. Replaces the existing variables. Quote numbers and booleans.",
          "dict", f"{_SPEC}.Env", sv.env_list, [], unordered),
    _text("working_dir", "Working directory of the command.", f"{_SPEC}.Dir"),
    _text("user", "User and group, by name or number.", f"{_SPEC}.User"),
    _texts("groups", "Additional groups of the user.", f"{_SPEC}.Groups", canonical=unordered),
    _text("hostname", "Container hostname. Supports Docker templates, for example for the node's hostname.",
          f"{_SPEC}.Hostname"),
    Field("hosts", "Additional C(/etc/hosts) entries, as a mapping of hostnames to an address or a list of them.",
          "dict", f"{_SPEC}.Hosts", sv.hosts_list, [], sv.hosts_by_name),
    _texts("dns", "Name servers.", f"{_SPEC}.DNSConfig.Nameservers"),
    _texts("dns_search", "Search domains.", f"{_SPEC}.DNSConfig.Search"),
    _texts("dns_options", "DNS resolver options.", f"{_SPEC}.DNSConfig.Options"),
    _flag("tty", "Whether containers get a terminal.", f"{_SPEC}.TTY"),
    _flag("open_stdin", "Whether containers' standard input stays open.", f"{_SPEC}.OpenStdin"),
    _flag("init", "Whether an init process runs in containers.", f"{_SPEC}.Init"),
    _flag("read_only", "Whether the containers' root file system is read-only.", f"{_SPEC}.ReadOnly"),
    _text("stop_signal", "Signal used to stop a container.", f"{_SPEC}.StopSignal"),
    _time("stop_grace_period", "How long a container may take to stop", f"{_SPEC}.StopGracePeriod", 10 * SECOND),
    _pairs("sysctls", "Kernel parameters of containers.", f"{_SPEC}.Sysctls"),
    _items("ulimits", "Resource limits for container processes. Replaces the existing list.", f"{_SPEC}.Ulimits",
           Field("name", "Name of the limit, such as V(nofile).", required=True),
           Field("soft", "Soft limit.", "int", required=True),
           Field("hard", "Hard limit. The default is O(ulimits[].soft).", "int"),
           to_api=sv.ulimits, canonical=sv.set_of_objects),
    _number("oom_score_adj", "Out-of-memory (OOM) score adjustment for containers, from V(-1000) to V(1000).",
            f"{_SPEC}.OomScoreAdj"),
    _texts("cap_add", "Capabilities to add.", f"{_SPEC}.CapabilityAdd", to_api=sv.capabilities,
           canonical=sv.capabilities),
    _texts("cap_drop", "Capabilities to drop.", f"{_SPEC}.CapabilityDrop", to_api=sv.capabilities,
           canonical=sv.capabilities),
    _text("isolation", "Isolation technology. Anything but V(default) is for Windows.", f"{_SPEC}.Isolation",
          choices=("default", "process", "hyperv"), canonical=sv.default_word),
    _group("privileges", "Security options for containers.",
           _flag("no_new_privileges", "Whether to prevent processes from gaining privileges, even through setuid.",
                 f"{_SPEC}.Privileges.NoNewPrivileges"),
           Field("seccomp", "Seccomp system call filter.", "dict", f"{_SPEC}.Privileges.Seccomp", sv.seccomp, {},
                 sv.deep_canonical, fields=(
                     Field("mode", "Selects the engine's profile, no profile, or O(privileges.seccomp.profile).",
                           choices=("default", "unconfined", "custom")),
                     Field("profile", "Content of a custom profile, in JSON."))),
           _text("apparmor", "Whether the engine's AppArmor profile applies.", f"{_SPEC}.Privileges.AppArmor.Mode",
                 choices=("default", "disabled"), canonical=sv.default_word),
           Field("selinux", "SELinux labels.", "dict", f"{_SPEC}.Privileges.SELinuxContext", sv.selinux, {},
                 sv.deep_canonical, fields=(
                     Field("disable", "Whether to disable SELinux labeling.", "bool", default=False),
                     Field("user", "User."), Field("role", "Role."), Field("type", "Type."), Field("level", "Level."))),
           Field("credential_spec", "Source of the runtime's credential spec.", "dict",
                 f"{_SPEC}.Privileges.CredentialSpec",
                 sv.credential_spec, {}, sv.deep_canonical, fields=(
                     Field("config", "Id of a config that O(configs) lists with O(configs[].runtime)."),
                     Field("file", "Name of a file."), Field("registry", "Name of a registry value (Windows).")))),
    _pairs("container_labels", "Container labels. Replaces the existing labels.", f"{_SPEC}.Labels"),
    _items(
        "mounts", "Mounts for containers. Replaces the existing list.", f"{_SPEC}.Mounts",
        Field("target", "Path in the container.", required=True),
        Field("source", "Path on the host, or name of the volume."),
        Field("type", "Mount type.", choices=("bind", "volume", "tmpfs"), default="volume"),
        Field("readonly", "Whether the mount is read-only.", "bool", default=False),
        Field("consistency", "Consistency requirement of the mount. Ignored on Linux.",
              choices=("default", "consistent", "cached", "delegated")),
        Field("propagation", "Propagation of a bind mount.",
              choices=("rprivate", "private", "rshared", "shared", "rslave", "slave")),
        Field("non_recursive", "Whether to exclude submounts of the source.", "bool", default=False),
        Field("create_mountpoint", "Whether to create a missing source. Requires engine API 1.43 or later.", "bool",
              default=False),
        Field("read_only_non_recursive", "Whether read-only applies only to the mount, not its submounts.", "bool",
              default=False),
        Field("read_only_force_recursive", "Whether to fail if a submount cannot be made read-only.", "bool",
              default=False),
        Field("no_copy", "Whether to skip copying the image's content into a new volume.", "bool",
              default=False),
        Field("subpath", "Path in the volume to mount instead of its root."),
        Field("labels", "Labels of a new volume.", "dict"),
        Field("driver_config", "Driver of a new volume.", "dict", fields=(
            Field("name", "Name of the driver."), Field("options", "Options of the driver.", "dict"))),
        Field("tmpfs_size", "Size of a tmpfs, such as V(64M)."),
        Field("tmpfs_mode", "File mode of a tmpfs in octal, such as V('1770')."),
        Field("tmpfs_options", "Additional tmpfs options, such as V(exec) or V(uid=1000).", "list", elements="str"),
        to_api=sv.mounts, canonical=sv.same_mounts, show=sv.show_mounts,
    ),
    _files("secret", "Secrets to mount as files", "the secret's name, in C(/run/secrets)"),
    _files("config", "Configs to mount as files", "the config's name, in C(/)",
           Field("runtime", "Whether the runtime reads the config as a credential spec instead of mounting it.",
                 "bool", default=False)),
    _group(
        "healthcheck", "Health check for containers.",
        _texts("test", "Command to run. A single item runs in a shell. A longer list starts with V(CMD) or "
               "V(CMD-SHELL). V(NONE) alone disables the image's health check.",
               f"{_SPEC}.Healthcheck.Test", to_api=sv.health_test),
        _time("interval", "Time between checks", f"{_SPEC}.Healthcheck.Interval"),
        _time("timeout", "How long a check may take", f"{_SPEC}.Healthcheck.Timeout"),
        _time("start_period", "Startup time during which failures do not count", f"{_SPEC}.Healthcheck.StartPeriod"),
        _time("start_interval", "Time between checks within the start period", f"{_SPEC}.Healthcheck.StartInterval"),
        _number("retries", "Consecutive failures that make a container unhealthy.", f"{_SPEC}.Healthcheck.Retries"),
    ),
)  # fmt: skip

_PLACEMENT = (
    _items(
        "networks", "Networks to attach the service to. Replaces the existing list.", f"{_TASK}.Networks",
        Field("name", "Name or id of the network.", required=True),
        Field("aliases", "Additional names of the service on this network.", "list", elements="str"),
        Field("driver_opts", "Options for the network's driver.", "dict"),
        to_api=sv.networks, canonical=sv.set_of_objects,
    ),
    _text("endpoint_mode", "V(vip) gives the service one virtual IP. With V(dnsrr), DNS returns all task addresses.",
          "EndpointSpec.Mode", empty="vip", choices=("vip", "dnsrr")),
    _items(
        "publish", "Ports to publish. Replaces the existing list.", "EndpointSpec.Ports",
        Field("target_port", "Port in containers.", "int", required=True),
        Field("published_port", "Port on hosts. By default the cluster chooses one from 30000-32767.", "int"),
        Field("protocol", "Protocol.", choices=("tcp", "udp", "sctp"), default="tcp"),
        Field("mode", "V(ingress) publishes on every host, V(host) only where a task runs.",
              choices=("ingress", "host"), default="ingress"),
        Field("name", "Name of the port, for SRV records."),
        to_api=sv.ports, canonical=sv.same_ports, show=sv.show_ports,
    ),
    _group(
        "placement", "Where tasks may run.",
        _texts("constraints", "Constraints such as V(node.labels.disk == ssd).", f"{_TASK}.Placement.Constraints",
               canonical=sv.constraints),
        _texts("spread", "Node attributes to spread evenly over, such as V(node.labels.rack).",
               f"{_TASK}.Placement.Preferences", to_api=sv.spreads, show=sv.show_spreads),
        _number("replicas_max_per_node", "Maximum number of tasks per node. V(0) means no limit.",
                f"{_TASK}.Placement.MaxReplicas"),
        _texts("platforms", "Platforms that the image runs on, such as V(linux/x86_64).",
               f"{_TASK}.Placement.Platforms", to_api=sv.platforms, canonical=sv.set_of_objects),
    ),
    _group(
        "limits", "Resource limits for each task.",
        Field("cpus", "Number of CPUs.",
              "float", f"{_TASK}.Resources.Limits.NanoCPUs", cpus, 0, show=lambda v: v / 10**9),
        Field("memory", "Memory, such as V(512M).", "str", f"{_TASK}.Resources.Limits.MemoryBytes", size, 0,
              show=format_size),
        _number("pids", "Number of processes; V(0) means no limit.", f"{_TASK}.Resources.Limits.Pids"),
        Field("swap", "Swap, such as V(512M). V(-1) means no limit.", "str",
              f"{_TASK}.Resources.SwapBytes", lambda text: -1 if str(text) == "-1" else size(text)),
        _number("memory_swappiness", "Memory swappiness, from V(0) to V(100).",
                f"{_TASK}.Resources.MemorySwappiness", None),
    ),
    _group(
        "reservations", "Resources to reserve on the node for each task.",
        Field("cpus", "Number of CPUs.", "float", f"{_TASK}.Resources.Reservations.NanoCPUs", cpus, 0,
              show=lambda v: v / 10**9),
        Field("memory", "Memory, such as V(512M).", "str", f"{_TASK}.Resources.Reservations.MemoryBytes", size, 0,
              show=format_size),
        Field("generic", "User-defined resources, such as V({gpu: 2}). Each value is a count or resource names.",
              "dict", f"{_TASK}.Resources.Reservations.GenericResources", sv.generic_resources, [], sv.set_of_objects),
    ),
)  # fmt: skip

_POLICIES = (
    _group(
        "logging", "Logging configuration for containers.",
        _text("driver", "Name of the log driver.", f"{_TASK}.LogDriver.Name"),
        _pairs("options", "Options of the driver.", f"{_TASK}.LogDriver.Options"),
    ),
    _group(
        "restart_config", "Restart policy for tasks that exit.",
        _text("condition", "Condition for restarting a task.", f"{_TASK}.RestartPolicy.Condition", empty="any",
              choices=("none", "on-failure", "any")),
        _time("delay", "Delay before a restart", f"{_TASK}.RestartPolicy.Delay", 5 * SECOND),
        _number("max_attempts", "Maximum number of restarts. V(0) means no limit.",
                f"{_TASK}.RestartPolicy.MaxAttempts"),
        _time("window", "Time window for O(restart_config.max_attempts)", f"{_TASK}.RestartPolicy.Window"),
    ),
    _rollout("update_config", "UpdateConfig", "Rolling update settings.", "update", ("pause", "continue", "rollback")),
    _rollout("rollback_config", "RollbackConfig", "Rollback settings.", "roll back", ("pause", "continue")),
    _pairs("labels", "Service labels. Replaces the existing labels, except those that store O(devices), "
           "O(privileged), O(pid), O(ipc), O(shm_size), O(runtime) and O(gpus).", "Labels"),
    # Docker Swarm has no fields for these; they are kept as labels, see `service_values.with_label_options`.
    Field("devices", "Host devices, such as V(/dev/fuse) or V(/dev/sda:/dev/xvda:r). Replaces the existing list.",
          "list", elements="str"),
    Field("privileged", "Whether containers get all capabilities and devices.", "bool"),
    Field("pid", "With V(host), containers see the processes of their host. With V(private), only their own.",
          choices=("host", "private"), version_added="0.7.0"),
    Field("ipc", "With V(host), containers share their host's IPC namespace and C(/dev/shm). With V(private), each "
          "has its own.", choices=("host", "private"), version_added="0.7.0"),
    Field("shm_size", "Size of containers' C(/dev/shm), such as V(64m)."),
    Field("runtime", "Container runtime to use, such as V(nvidia)."),
    Field("gpus", "GPUs for each container, V(all), a number, or V(device=ID,ID)."),
)  # fmt: skip

_COUNT = (
    Field("mode", "Service mode. A new service defaults to V(replicated). The mode cannot be changed later.",
          choices=tuple(sv.MODES)),
    Field("replicas", "Number of tasks, or number of completions for a V(replicated-job). If omitted, the current "
          "number is kept, so scaling by other tools is not undone.", "int"),
    Field("max_concurrent", "Maximum number of concurrent tasks of a V(replicated-job).", "int"),
)  # fmt: skip

FIELDS = (*_CONTAINER, *_COUNT, *_PLACEMENT, *_POLICIES)
OPTIONS = options(FIELDS)
