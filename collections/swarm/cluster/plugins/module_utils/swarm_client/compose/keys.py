"""The table of all keys of the Compose Specification: type, short syntax, merge rule, and what a deployment does.

The check, the merge, the warnings and docs/reference/compose-keys.md all derive from it.
"""

from __future__ import annotations

import posixpath
from collections.abc import Hashable

from . import scalars
from . import short_syntax as short
from .nodes import Node
from .shapes import Fields, Items, Key, KeySupport, Names, Scalar, Shape, Unchecked

TEXT, FLAG, COUNT, INTEGER = map(Scalar, (scalars.text, scalars.flag, scalars.count, scalars.integer))
NUMBER, SIZE, DURATION, MODE = map(Scalar, (scalars.number, scalars.size, scalars.duration, scalars.mode))
PATH = Scalar(scalars.text, is_path=True)
ANYTHING = Unchecked()
TEXTS = Items(TEXT, identity=Node.plain)
TEXT_OR_TEXTS = Items(TEXT, identity=Node.plain, short=short.single)
PATHS = Items(PATH, identity=Node.plain, short=short.single)
PAIRS = Names(Scalar(scalars.printed), short.pairs)
COMMAND = Items(TEXT, whole=True, short=short.words)
HOSTS = Names(TEXT_OR_TEXTS, short.hosts)


def _choice(*words: str) -> Scalar:
    return Scalar(scalars.one_of(*words))


def _fields(**keys: Key | Shape) -> dict[str, Key]:
    return {name: key if isinstance(key, Key) else Key(key) for name, key in keys.items()}


def _group(**keys: Key | Shape) -> Fields:
    return Fields(_fields(**keys))


def _compose(shape: Shape, text: str = "") -> Key:
    """A key that only the mode `compose` applies."""
    return Key(shape, text, in_stacks=False)


def _needless(shape: Shape, text: str, in_stacks: bool = True) -> Key:
    return Key(shape, text, KeySupport.NEEDLESS, in_stacks)


def _ignored(shape: Shape, text: str, in_stacks: bool = False) -> Key:
    return Key(shape, text, KeySupport.IGNORED, in_stacks)


def _refused(shape: Shape, text: str) -> Key:
    return Key(shape, text, KeySupport.REFUSED, in_stacks=False)


def _port(port: Node) -> Hashable:
    return port.get("host_ip", "0.0.0.0"), port.get("published"), port.get("target"), port.get("protocol", "tcp")


def _target(entry: Node) -> Hashable:
    return posixpath.normpath(entry.get("target") or entry.get("source") or "")


def _references(folder: str) -> Items:
    entry = Fields(_fields(source=TEXT, target=TEXT, uid=TEXT, gid=TEXT, mode=MODE), short.under("source"))
    return Items(entry, identity=lambda item: posixpath.join(folder, str(_target(item))))


def _rollout(*actions: str) -> Fields:
    return _group(
        parallelism=COUNT,
        delay=DURATION,
        failure_action=_choice(*actions),
        monitor=DURATION,
        max_failure_ratio=NUMBER,
        order=_choice("stop-first", "start-first"),
    )


def _other_driver(old: Node, new: Node) -> bool:
    return bool(old["driver"] and new["driver"] and old.get("driver") != new.get("driver"))


_NO_FIXED_ADDRESS = "services have no fixed address; use the service's name"
_CPU_LIMIT = "services have no such setting; limit the processor with `cpus`"
_OWN_NAMESPACE = "each task has its own namespace; remove the key, or run this container outside the cluster"
_HOOK = "tasks have no hooks; put the command into the image's entrypoint"
_MODELS = "the cluster runs no models; run the model server as a service"
_NO_REGISTRY = "the image is not pushed to a registry"

_ULIMITS = Names(Fields(_fields(soft=INTEGER, hard=INTEGER), short.limits))
_GPU = _group(
    capabilities=Key(TEXTS, "must include `gpu`"),
    count=TEXT,
    device_ids=TEXTS,
    driver=_needless(TEXT, "the host's engine chooses the driver"),
    options=_ignored(PAIRS, "a service's GPU request has no options"),
)
_BUILD = _fields(
    context=Key(
        Scalar(scalars.text, is_path=True, may_be_url=True), "a folder, with its `.dockerignore`, or a Git URL"
    ),
    dockerfile=TEXT,
    dockerfile_inline=TEXT,
    args=PAIRS,
    target=TEXT,
    labels=PAIRS,
    tags=TEXTS,
    network=TEXT,
    extra_hosts=HOSTS,
    shm_size=SIZE,
    ulimits=_ULIMITS,
    cache_from=TEXTS,
    no_cache=Key(FLAG, "applies when the image is built; `--build` forces a build"),
    no_cache_filter=TEXT_OR_TEXTS,
    pull=Key(FLAG, "applies when the image is built"),
    secrets=Key(_references("/"), "in Ansible, only with `builder: local`"),
    ssh=Key(Names(TEXT, short.pairs), "in Ansible, only with `builder: local`"),
    additional_contexts=Key(PAIRS, "images, URLs and `service:`; folders are refused"),
    platforms=_ignored(TEXTS, "one image is built: for the builder's platform, or the service's `platform`"),
    cache_to=_ignored(TEXTS, "the build cache stays on the builder"),
    provenance=_ignored(TEXT, _NO_REGISTRY),
    sbom=_ignored(TEXT, _NO_REGISTRY),
    isolation=_ignored(TEXT, "it is for Windows"),
    entitlements=_refused(TEXTS, "builds get no privileges; build the image yourself and set `image`"),
    privileged=_refused(FLAG, "builds get no privileges; build the image yourself and set `image`"),
)
_RESOURCE = _group(kind=TEXT, value=TEXT)
_DEPLOY = _fields(
    mode=_choice("replicated", "global", "replicated-job", "global-job"),
    replicas=COUNT,
    endpoint_mode=_choice("vip", "dnsrr"),
    labels=Key(PAIRS, "labels of the service"),
    placement=_group(constraints=TEXTS, preferences=Items(_group(spread=TEXT)), max_replicas_per_node=COUNT),
    resources=_group(
        limits=_group(cpus=NUMBER, memory=SIZE, pids=INTEGER),
        reservations=_group(
            cpus=NUMBER,
            memory=SIZE,
            generic_resources=Items(_group(discrete_resource_spec=_RESOURCE, named_resource_spec=_RESOURCE)),
            devices=Key(Items(_GPU), "becomes the label `swarm.task.gpus`"),
        ),
    ),
    restart_policy=Key(
        _group(condition=TEXT, delay=DURATION, max_attempts=COUNT, window=DURATION), "takes precedence over `restart`"
    ),
    update_config=Key(_rollout("pause", "continue", "rollback"), "see [Updates](deploy.md#updates) for the defaults"),
    rollback_config=_rollout("pause", "continue"),
)
_PORT = _group(
    target=COUNT,
    published=Key(Scalar(short.published), "each port of a range leads to the target"),
    host_ip=Key(Scalar(short.address), "becomes the label `swarm.publish.addresses` or `swarm.publish.ports`"),
    protocol=_choice("tcp", "udp", "sctp"),
    mode=_choice("ingress", "host"),
    name=TEXT,
    app_protocol=_needless(TEXT, "it is only a hint"),
)
_MOUNT = _fields(
    type=Key(_choice("bind", "volume", "tmpfs", "cluster", "npipe", "image"), "`npipe` and `image` are refused"),
    source=TEXT,
    target=TEXT,
    read_only=FLAG,
    consistency=TEXT,
    bind=_group(
        propagation=_choice(*short.PROPAGATIONS),
        create_host_path=_compose(FLAG, "needs engine 23 or later"),
        recursive=_compose(_choice("enabled", "disabled", "writable", "readonly")),
        selinux=_ignored(TEXT, "the cluster does not relabel files; on a host with SELinux, use `chcon`"),
    ),
    volume=_group(nocopy=FLAG, subpath=TEXT, labels=_compose(PAIRS)),
    tmpfs=_group(size=SIZE, mode=MODE),
    image=_refused(_group(subpath=TEXT), "images cannot be mounted; copy the files with `COPY --from`"),
)
_ATTACHMENT = _group(
    aliases=TEXTS,
    driver_opts=PAIRS,
    ipv4_address=_ignored(TEXT, _NO_FIXED_ADDRESS, in_stacks=True),
    ipv6_address=_ignored(TEXT, _NO_FIXED_ADDRESS, in_stacks=True),
    link_local_ips=_ignored(TEXTS, _NO_FIXED_ADDRESS),
    mac_address=_ignored(TEXT, _NO_FIXED_ADDRESS),
    interface_name=_ignored(TEXT, "the engine names a task's interfaces"),
    priority=_ignored(INTEGER, "a task's networks have no order"),
    gw_priority=_ignored(INTEGER, "a task's networks have no order"),
)
_DEPENDENCY = _group(
    condition=Key(
        _choice("service_started", "service_healthy", "service_completed_successfully"),
        "`service_completed_successfully` makes the other service a job",
    ),
    required=FLAG,
    restart=_ignored(FLAG, "running tasks are never restarted for a dependency"),
)
_ENV_FILE = Fields(_fields(path=PATH, required=FLAG, format=_choice("raw")), short.under("path"))
_DEVICE = Fields(_fields(source=TEXT, target=TEXT, permissions=TEXT), short.device)
_HEALTH = _group(
    test=Items(TEXT, whole=True, short=short.shell_test),
    interval=DURATION,
    timeout=DURATION,
    start_period=DURATION,
    start_interval=DURATION,
    retries=COUNT,
    disable=FLAG,
)

SERVICE = Fields(
    _fields(
        annotations=_ignored(PAIRS, "tasks have no annotations; use `labels`"),
        attach=_needless(FLAG, "a deployment does not follow logs"),
        blkio_config=_ignored(ANYTHING, "services have no limits for disk traffic"),
        build=_compose(
            Fields(_BUILD, short.under("context")),
            "builds on a manager by default; the cluster shares the image",
        ),
        cap_add=TEXTS,
        cap_drop=TEXTS,
        cgroup=_refused(TEXT, _OWN_NAMESPACE),
        cgroup_parent=_ignored(TEXT, "the engine chooses a task's cgroup"),
        command=COMMAND,
        configs=_references("/"),
        container_name=_compose(TEXT, "becomes an alias on the service's networks"),
        cpu_count=_ignored(COUNT, _CPU_LIMIT),
        cpu_percent=_ignored(NUMBER, _CPU_LIMIT),
        cpu_period=Key(COUNT, "with `cpu_quota`, becomes the processor limit"),
        cpu_quota=Key(INTEGER, "with `cpu_period`, becomes the processor limit"),
        cpu_rt_period=_ignored(TEXT, _CPU_LIMIT),
        cpu_rt_runtime=_ignored(TEXT, _CPU_LIMIT),
        cpu_shares=_ignored(COUNT, _CPU_LIMIT),
        cpus=Key(NUMBER, "becomes the processor limit"),
        cpuset=_ignored(TEXT, _CPU_LIMIT),
        credential_spec=_group(config=TEXT, file=TEXT, registry=TEXT),
        depends_on=_compose(Names(_DEPENDENCY, short.dependencies), "becomes the label `swarm.task.depends_on`"),
        deploy=Fields(_DEPLOY, strict=True),
        develop=_needless(ANYTHING, "it is for `docker compose watch`"),
        device_cgroup_rules=_refused(TEXTS, "services have no device rules; list the devices under `devices`"),
        devices=_compose(Items(_DEVICE, identity=_target), "becomes the label `swarm.task.devices`"),
        dns=TEXT_OR_TEXTS,
        dns_opt=TEXTS,
        dns_search=TEXT_OR_TEXTS,
        domainname=_ignored(TEXT, "services have no domain name; put it into `hostname`"),
        entrypoint=COMMAND,
        env_file=Items(_ENV_FILE, identity=lambda item: item.get("path"), short=short.single),
        environment=Key(PAIRS, "Swarm's templates, such as `{{.Task.Slot}}`, are expanded; other braces stay"),
        expose=Key(TEXTS, "gives a route its port; services on one network reach all of each other's ports"),
        extends=Fields(_fields(service=TEXT, file=PATH), short.under("service")),
        external_links=_ignored(TEXTS, "put both services on one external network, and use `aliases`"),
        extra_hosts=Key(HOSTS, "a repeated name keeps all its addresses"),
        gpus=Key(Items(_GPU, short=short.all_gpus), "becomes the label `swarm.task.gpus`"),
        group_add=TEXTS,
        healthcheck=_HEALTH,
        hostname=Key(TEXT, "also becomes an alias"),
        image=Key(TEXT, "is pinned to its digest"),
        init=FLAG,
        ipc=_compose(TEXT, "`host` becomes the label `swarm.task.ipc`; `service:` and `container:` are refused"),
        isolation=TEXT,
        label_file=PATHS,
        labels=Key(PAIRS, "labels of the containers; [this project's labels](labels.md) go to the service"),
        links=_compose(TEXTS, "becomes a dependency, and an alias that only this service sees"),
        logging=Fields(_fields(driver=TEXT, options=PAIRS), replaced=_other_driver),
        mac_address=_ignored(TEXT, _NO_FIXED_ADDRESS),
        mem_limit=Key(SIZE, "becomes the memory limit"),
        mem_reservation=Key(SIZE, "becomes the memory that the scheduler reserves"),
        mem_swappiness=COUNT,
        memswap_limit=Key(SIZE, "needs a memory limit"),
        models=_refused(ANYTHING, _MODELS),
        network_mode=_compose(TEXT, "`host`, `none` and `bridge`; `service:` and `container:` are refused"),
        networks=Names(_ATTACHMENT, short.names),
        oom_kill_disable=_ignored(FLAG, "services have no such setting; use `oom_score_adj`"),
        oom_score_adj=INTEGER,
        pid=_compose(TEXT, "`host` becomes the label `swarm.task.pid`; `service:` and `container:` are refused"),
        pids_limit=INTEGER,
        platform=Key(TEXT, "tasks run only on hosts of this platform"),
        ports=Key(Items(_PORT, identity=_port, each=short.ports), "are published on every host"),
        post_start=_refused(ANYTHING, _HOOK),
        pre_start=_refused(ANYTHING, "tasks have no hooks; use a service with `service_completed_successfully`"),
        pre_stop=_refused(ANYTHING, _HOOK),
        privileged=_compose(FLAG, "becomes the label `swarm.task.privileged`"),
        profiles=_compose(TEXTS),
        provider=_refused(ANYTHING, "the cluster runs only containers; set `image`"),
        pull_policy=_compose(TEXT, "`always` and the intervals resolve the tag on each run; `build` always builds"),
        pull_refresh_after=_ignored(TEXT, "set `pull_policy: always`"),
        read_only=FLAG,
        restart=Key(TEXT, "becomes the restart policy; without it, tasks are always restarted"),
        runtime=Key(TEXT, "becomes the label `swarm.task.runtime`"),
        scale=Key(COUNT, "the same as `deploy.replicas`"),
        secrets=_references("/run/secrets"),
        security_opt=_compose(TEXTS, "`no-new-privileges`, `seccomp`, `label` and `apparmor=unconfined`"),
        shm_size=_compose(SIZE, "becomes the label `swarm.task.shm_size`"),
        stdin_open=FLAG,
        stop_grace_period=DURATION,
        stop_signal=TEXT,
        storage_opt=_ignored(ANYTHING, "services have no storage options"),
        sysctls=PAIRS,
        tmpfs=Key(
            Items(TEXT, identity=lambda item: item.value.partition(":")[0], short=short.single),
            "takes the options of `docker run --tmpfs`, such as `/run:exec,uid=1000,size=64m`",
        ),
        tty=FLAG,
        ulimits=_ULIMITS,
        use_api_socket=_refused(FLAG, "mount `/var/run/docker.sock` under `volumes`"),
        user=TEXT,
        userns_mode=_refused(TEXT, _OWN_NAMESPACE),
        uts=_refused(TEXT, "each task has its own host name; write `hostname: '{{.Node.Hostname}}'`"),
        volumes=Key(
            Items(Fields(_MOUNT, short.mount), identity=_target),
            "see [Files and data](deploy-data.md#files-and-data)",
        ),
        volumes_from=_refused(TEXTS, "tasks cannot take another's mounts; list the same named volumes in both"),
        working_dir=TEXT,
    ),
    strict=True,
)

_EXTERNAL = Key(Scalar(short.external, may_be_mapping=True), "must exist in the cluster")
_SUBNET = _group(
    subnet=TEXT,
    ip_range=TEXT,
    gateway=TEXT,
    aux_addresses=_ignored(PAIRS, "the cluster allocates all addresses of a subnet; narrow them with `ip_range`"),
)
_NETWORK = _group(
    name=TEXT,
    external=_EXTERNAL,
    driver=Key(TEXT, "`bridge` becomes `overlay`; other drivers are refused"),
    driver_opts=Key(PAIRS, "options of the bridge driver are ignored with a warning"),
    attachable=FLAG,
    internal=FLAG,
    enable_ipv4=_compose(FLAG, "`false` is refused"),
    enable_ipv6=_compose(FLAG),
    labels=PAIRS,
    ipam=_group(
        config=Items(_SUBNET, identity=lambda item: item.get("subnet")),
        driver=Key(TEXT, "only `default`"),
        options=_ignored(PAIRS, "the cluster's allocator has no options"),
    ),
)
_VOLUME = _group(
    name=TEXT,
    external=Key(_EXTERNAL.shape, "must exist on a host, and is used there"),
    driver=TEXT,
    driver_opts=PAIRS,
    labels=PAIRS,
)
_BLOB = _fields(name=TEXT, external=_EXTERNAL, file=PATH, environment=TEXT, labels=PAIRS, template_driver=TEXT)
_NO_DRIVER = "the cluster stores secrets itself; set `file` or `environment`"
_SECRET = _group(**_BLOB, driver=_refused(TEXT, _NO_DRIVER), driver_opts=_refused(PAIRS, _NO_DRIVER))
_INCLUDED_ENV = Items(PATH, identity=Node.plain, short=lambda node: [node])  # keeps an empty path, which is refused
_INCLUDE = Fields(_fields(path=PATHS, env_file=_INCLUDED_ENV, project_directory=PATH), short.under("path"))
_NEW_NAME = "changed content rolls out under a new name"

FILE = Fields(
    _fields(
        version=_needless(TEXT, "the specification has no versions"),
        name=Key(TEXT, "the stack's name"),
        include=Key(Items(_INCLUDE), "local files only"),
        services=Key(Names(SERVICE), "a dot in a name becomes a hyphen; the name in the file stays an alias"),
        networks=Key(Names(_NETWORK), "become overlay networks"),
        volumes=Key(Names(_VOLUME), "are created on the host of the task that mounts them"),
        secrets=Key(Names(_SECRET), _NEW_NAME),
        configs=Key(Names(_group(**_BLOB, content=TEXT)), _NEW_NAME),
        models=_refused(ANYTHING, _MODELS),
    ),
    strict=True,
)
