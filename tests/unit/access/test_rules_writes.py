"""What a deploy key may write, through the real control functions."""

import re
import shlex

import pytest
from msgspec.structs import replace

from swarm_agent.access.privileges import parse_allow
from swarm_agent.access.reads import KeyReader
from swarm_agent.access.writes import CONFLICT, UsedByOthers, root_privileges
from swarm_agent.api.objects import service_warnings
from swarm_agent.manager import history
from swarm_agent.manager.control import networks, runs, secrets, services
from swarm_agent.model.backup.backups import BackupPlan, BackupState, FormerRepository, Job, JobAction, Snapshot
from swarm_agent.model.errors import InvalidArgument, NotFound
from swarm_agent.model.objects import Config, Network, Node, Secret, Service
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.extensions import COMPOSE
from swarm_agent.model.service.runs import RunRequest
from swarm_agent.model.specs import Driver, NetworkAttachmentConfig
from swarm_agent.model.stack.access import AccessKey, Grant
from swarm_agent.model.stack.deployments import Beginning, Deployment, Retired
from swarm_agent.model.stack.releases import Release, ReleaseStep
from swarm_agent.model.volume.volume_messages import Found
from swarm_agent.model.volume.volumes import Volume, VolumeState
from tests.unit.access.world import MARK, RNG, World, bind, blob, declare, network, spec, volume

BACKUP = {"swarm.volumes": "managed", "swarm.backup.repository": "cluster", "swarm.backup.password": "key"}
S3 = BACKUP | {"swarm.backup.keys": "s3"}
DATA = [volume("shop_data")]
TO_ROOT = {"DriverConfig": {"Name": "local", "Options": {"type": "none", "o": "bind", "device": "/"}}}
CIFS = {"DriverConfig": {"Options": {"type": "cifs", "o": "user=a,password=hush", "device": "//nas/a"}}}


@pytest.fixture
def world():
    return World()


def grants_in(refusal):
    return [shlex.split(found)[0] for found in re.findall(r"--allow ('[^']*'|\S+?(?=[,;]? |$))", refusal)]


def on(*targets, **more):
    return {"Networks": [{"Target": target, **more} for target in targets]}


def in_memory(name, options="size=100m,uid=1000"):
    return volume(name, options={"DriverConfig": {"Options": {"type": "tmpfs", "device": "tmpfs", "o": options}}})


NEEDS = [
    ("bind=/srv/a", spec(Mounts=[bind("/srv/a/")])),
    ("bind=/srv/a", spec(Mounts=[{"Source": "/srv/a", "Target": "/a"}])),
    ("bind-ro=/var/run/docker.sock", spec(Mounts=[bind("/var/run/docker.sock", ReadOnly=True)])),
    ("bind=/a", spec(Mounts=[bind("/a", ReadOnly=True, BindOptions={"ReadOnlyNonRecursive": True})])),
    ("bind=/a propagation=rshared", spec(Mounts=[bind("/a", BindOptions={"Propagation": "rshared"})])),
    ("volume-driver=local?device=/&o=bind&type=none", spec(Mounts=[volume("shop_a", options=TO_ROOT)])),
    ("volume-driver=local?device=/&o=bind&type=none", spec(Mounts=[volume("", options=TO_ROOT)])),
    ("volume-driver=local?device=//nas/a&o=user=a,password=*&type=cifs", spec(Mounts=[volume("shop_a", options=CIFS)])),
    ("subpath=shop_a", spec(Mounts=[volume("shop_a", options={"Subpath": "a"})])),  # the host's engine is 20.10
    ("volume=blog_data", spec(Mounts=[volume("blog_data")])),
    ("volume-ro=uploads", spec(Mounts=[volume("uploads", "", ReadOnly=True)])),
    ("volume=uploads", spec(Mounts=[volume("uploads", ReadOnly=True)])),  # the label would make it the stack's
    ("volume=shop_forgotten", spec(Mounts=[volume("shop_forgotten")])),
    ("volume=shop_new", spec(Mounts=[volume("shop_new", "")])),
    ("volume=new", spec(Mounts=[volume("new")])),
    ("volume=shop_{{.Node.Hostname}}", spec(Mounts=[volume("shop_{{.Node.Hostname}}")])),
    ("device=/dev/kvm", spec(labels={"swarm.task.devices": "/dev/kvm"})),
    ("privileged=true", spec(labels={"swarm.task.privileged": " YES"})),
    ("namespace=pid", spec(labels={"swarm.task.pid": "host"})),
    ("namespace=ipc", spec(labels={"swarm.task.ipc": "host"})),
    ("runtime=nvidia gpus=all", spec(labels={"swarm.task.runtime": "nvidia", "swarm.task.gpus": "all"})),
    (
        "resource=gpu",
        spec(task={"Resources": {"Reservations": {"GenericResources": [{"DiscreteResourceSpec": {"Kind": "gpu"}}]}}}),
    ),
    ("capability=SYS_ADMIN capability=ALL", spec(CapabilityAdd=["cap_sys_admin", "CHOWN", "all"])),
    ("security=seccomp:unconfined", spec(Privileges={"Seccomp": {"Mode": "unconfined"}})),
    ("security=apparmor:unconfined", spec(Privileges={"AppArmor": {"Mode": "disabled"}})),
    ("security=label:type:spc_t", spec(Privileges={"SELinuxContext": {"Type": "spc_t"}})),
    ("sysctl=net.ipv4.ip_forward", spec(Sysctls={"net.ipv4.ip_forward": "1"})),
    ("sysctl=net.core.somaxconn network=host", spec(Sysctls={"net.core.somaxconn": "9"}, task=on("host"))),
    ("sysctl=kernel.shmmax namespace=ipc", spec(labels={"swarm.task.ipc": "host"}, Sysctls={"kernel.shmmax": "9"})),
    (
        "bind-ro=/etc/timezone",
        spec(Mounts=[bind("/etc/timezone", ReadOnly=True, BindOptions={"CreateMountpoint": True})]),
    ),
    ("bind=/etc/localtime", spec(Mounts=[bind("/etc/localtime")])),
    ("volume-driver=local?device=tmpfs&o=bind&type=tmpfs", spec(Mounts=[in_memory("shop_a", "bind")])),
    ("ulimit=rtprio", spec(Ulimits=[{"Name": "rtprio", "Soft": 99, "Hard": 99}])),
    ("oom-score=-500", spec(OomScoreAdj=-500)),
    ("log-driver=journald", spec(task={"LogDriver": {"Name": "journald"}})),
    ("dns=127.0.0.1", spec(DNSConfig={"Nameservers": ["127.0.0.1", "192.0.2.1"]})),
    ("network=host", spec(task=on("host"))),
    ("network=bridge", spec(task=on("bridge"))),
    ("network-option=a", spec(task=on("none", DriverOpts={"a": "b"}))),
    ("port=22/tcp", spec(ports=[{"PublishedPort": 22, "PublishMode": "host"}])),
    ("port=443/tcp", spec(ports=[{"PublishedPort": 443}])),
    ("port=2377/tcp", spec(ports=[{"PublishedPort": 2377, "PublishMode": "host"}])),
    ("host=blog.test", spec(labels={"swarm.http.host": "BLOG.test", "swarm.http.path": "/shop"})),
    (
        "host=blog.test",
        spec(
            labels={
                "swarm.http.host": "a.test",
                "swarm.http.routes.b.host": "blog.test",
                "swarm.http.routes.b.path": "/b",
            }
        ),
    ),
    ("host=*.shop.test", spec(labels={"swarm.http.host": "*.shop.test"})),
    ("service=blog_web", spec(labels={"swarm.http.host": "a.test", "swarm.http.forward_auth": "blog_web"})),
    ("service=blog_web", spec(labels={"swarm.task.depends_on": "/blog_web"})),
    ("backup-repository=/etc", spec(labels=BACKUP | {"swarm.backup.repository": "/etc/"}, Mounts=DATA)),
    *(
        (f"backup-repository={place}", spec(labels=S3 | {"swarm.backup.repository": place}, Mounts=DATA))
        for place in ("s3:s3.test/bucket/blog", "s3:https://s3.test/bucket", "s3:http://127.0.0.1:9000/a")
    ),
    ("image=swarm-build/blog", spec(Image="swarm-build/blog:1")),
    ("image=swarm-build/blog", spec(Mounts=[{"Type": "content", "Source": "swarm-build/blog:1", "Target": "/a"}])),
    ("image=swarm-build/blog", spec(Mounts=[volume("shop_a", labels={"swarm.volumes.files": "swarm-build/blog:1"})])),
    (
        "image=swarm-build/blog",
        spec(Mounts=[volume("shop_a", labels={"swarm.volumes.files.order": "base=swarm-build%2Fblog:1"})]),
    ),
    ("name=blog_new", spec("blog_new")),
    ("name=shop-staging_web", spec("shop-staging_web")),
    ("label=swarm.cronjob.enable", spec(labels={"swarm.cronjob.enable": "true"})),
    ("label=com.docker.compose.project", spec(Labels={"com.docker.compose.project": "blog"})),
    ("name=proxy", lambda tx: network(tx, "proxy", "shop")),
    ("name=key", lambda tx: blob(tx, Secret, "key_v2", "shop")),
    ("attachable=shop_a", lambda tx: network(tx, "shop_a", "shop", Attachable=True)),
    ("subnet=8.8.8.0/24", lambda tx: network(tx, "shop_a", "shop", IPAM={"Config": [{"Subnet": "8.8.8.0/24"}]})),
    (
        "network-option=com.docker.network.driver.mtu",
        lambda tx: network(tx, "shop_a", "shop", Options={"com.docker.network.driver.mtu": "900"}),
    ),
]


@pytest.mark.parametrize(("grants", "change"), NEEDS, ids=[grants for grants, _ in NEEDS])
def test_a_refusal_names_the_grants_that_allow_the_change(world, grants, change):
    refusal = world.refusal(change)
    assert sorted(grants_in(refusal)) == sorted(grants.split()) and MARK not in refusal and "hush" not in refusal
    assert world.refusal(change, *map(parse_allow, grants.split())) == ""


@pytest.mark.parametrize(
    "change",
    [
        spec(Mounts=[volume('{{index .Service.Labels "a"}}')], labels={"a": "blog_data"}),
        spec(Mounts=[volume("shop_{{.Task.Slot}}{{.Task.Slot}}{{.Task.Slot}}")]),
        spec(Mounts=[volume("shop_a", labels={"swarm.volumes.files.order": "base={{.Service.Labels.a}}"})]),
        spec(Mounts=[volume("shop_a", labels={STACK: "blog"})]),
        spec(Mounts=[{"Type": "npipe", "Source": "a", "Target": "/a"}]),
        spec(Labels={STACK: "blog"}),
        spec(labels={"swarm.run.stack": "blog"}),
        spec(Privileges={"CredentialSpec": {"File": "a"}}),
        spec(top=on("shop_later")),
        spec(Image="sha256:0123"),
        spec(Mounts=[{"Type": "tmpfs", "Target": "/a", "TmpfsOptions": {"Options": [["exec,bind"]]}}]),
        spec(stack="blog"),
        spec(stack=""),
        lambda tx: blob(tx, Secret, "blog_key", "shop"),
        lambda tx: blob(tx, Config, "shop.move-lock", ""),
        lambda tx: tx.create(Release(id="r", stack="shop")),
        lambda tx: tx.create(ReleaseStep(id="r.0.0", release_id="r")),
        lambda tx: tx.create(Deployment(id="d", stack="shop")),
        lambda tx: blob(tx, Config, "shop_a", "shop", templating=Driver("other")),
        lambda tx: tx.update(tx.all(Node)[0]),
        lambda tx: tx.create(AccessKey(id="a", name="a")),
    ],
)
def test_no_grant_allows(world, change):
    assert "No access key" in world.refusal(change, "name=blog_key")


def test_an_ordinary_service_needs_no_grant(world):
    world.as_key(lambda tx: network(tx, "shop_default", "shop", Internal=True))
    key = world.tx.by_name(Secret, "shop_key")
    wanted = spec(
        labels=S3 | {"swarm.backup.repository": "s3:https://s3.test/bucket/shop", "swarm.http.host": "shop.test"},
        task={**on("shop_default", Aliases=["web"]), "LogDriver": {"Name": "json-file", "Options": {"max-size": "1m"}}},
        ports=[{"PublishedPort": 8081}, {}],
        Mounts=[volume("shop_db-{{.Task.Slot}}"), {"Type": "tmpfs", "Target": "/tmp"}],
        Secrets=[{"SecretID": key.id, "SecretName": "shop_key", "File": {"Name": "a"}}],
        CapabilityDrop=["ALL"],
        CapabilityAdd=["NET_BIND_SERVICE"],
        Privileges={"NoNewPrivileges": True},
        OomScoreAdj=100,
        Labels={STACK: "shop", "org.example": "a"},
    )
    assert world.refusal(wanted) == ""
    world.report(Found("shop_db-1"))
    assert world.refusal(replace(wanted, labels=wanted.labels | {"a": "b"})) == ""
    assert world.refusal(lambda tx: runs.create(tx, RunRequest(service="shop_web"), RNG)) == ""
    assert "role view" in world.refusal(lambda tx: services.remove_service(tx, "shop_web"), role="view")
    assert world.refusal(lambda tx: services.remove_service(tx, "shop_web")) == ""


def test_what_other_stacks_have_does_not_exist_for_a_key(world):
    key, blog = world.tx.by_name(Secret, "blog_key"), world.tx.by_name(Service, f"blog_{MARK}")
    mounting = spec(Secrets=[{"SecretID": key.id, "SecretName": "blog_key", "File": {"Name": "a"}}])
    for change, error, name in (
        (lambda tx: declare(tx, mounting), InvalidArgument, "not found: blog_key"),
        (lambda tx: declare(tx, spec(task=on("blog_default"))), NotFound, "blog_default"),
        (
            lambda tx: declare(tx, spec(labels=BACKUP | {"swarm.backup.password": "blog_key"}, Mounts=DATA)),
            InvalidArgument,
            r"swarm\.backup\.password .*not exist",
        ),
        (lambda tx: services.remove_service(tx, blog.id), NotFound, blog.id),
        (lambda tx: runs.create(tx, RunRequest(service=blog.id[:5]), RNG), NotFound, blog.id[:5]),
        (
            lambda tx: secrets.relabel(tx, Secret, key.id, 1, replace(key.spec, labels={STACK: "shop"})),
            NotFound,
            key.id,
        ),
    ):
        with pytest.raises(error, match=name):
            world.as_key(change)
    assert world.refusal(mounting, "secret=blog_key") == ""
    assert re.search(
        r"belong .*stack shop",
        world.refusal(lambda tx: secrets.relabel(tx, Secret, key.id, 1, replace(key.spec, labels={STACK: "shop"}))),
    )


def test_an_error_page_shows_no_config_of_another_stack(world):
    wanted = spec(labels={"swarm.http.host": "shop.test", "swarm.http.error_page": "blog_file"})
    blob(world.tx, Config, "shop_blog_file", "shop")  # the key could remove it later
    assert grants_in(world.refusal(wanted)) == ["config=blog_file"]


def test_a_conflict_names_nothing_of_the_other_stack(world):
    taking = spec(ports=[{"PublishedPort": 8080}])
    assert re.search(r"^port 8080/tcp .*taken", world.refusal(taking))
    assert world.refusal(taking, "port=8080/tcp") == CONFLICT
    declare(world.tx, spec("blog_b", stack="blog", task=on(network(world.tx, "shop_a", "shop").id)))
    with pytest.raises(UsedByOthers, match="network shop_a"):
        world.as_key(lambda tx: networks.remove_network(tx, "shop_a"))


def test_the_refusal_of_a_network_that_exists_names_the_grant_that_shares_it(world):
    assert grants_in(world.refusal(lambda tx: network(tx, "blog_default", "shop"))) == ["network=blog_default"]


def test_a_key_does_not_publish_over_a_program_of_a_host(world):
    assert world.refusal(spec("shop_early", ports=[{"PublishedPort": 9100}])) == ""
    [node] = world.tx.all(Node)
    world.tx.update(replace(node, description=replace(node.description, ports=["2222/tcp", "9100/tcp"])))
    for mode in ("ingress", "host"):
        assert grants_in(world.refusal(spec(ports=[{"PublishedPort": 2222, "PublishMode": mode}]))) == ["port=2222/tcp"]
    assert world.refusal(spec(ports=[{"PublishedPort": 2222, "Protocol": "udp"}])) == ""
    assert world.refusal(spec(ports=[{"PublishedPort": 2222}]), "port=2222/tcp") == ""
    assert world.refusal(spec("shop_early", ports=[{"PublishedPort": 9100}], User="a")) == ""
    assert KeyReader(Grant("deploy", ["shop"]), world.tx).get(Node, node.id).description.ports == []


def test_a_key_gives_nothing_to_another_stack(world):
    declare(world.tx, spec())
    assert re.search(r"change .*stack", world.refusal(spec(stack="blog"), stacks=("shop", "blog")))


def test_a_key_of_two_stacks_may_connect_them(world):
    wanted = spec(task=on("blog_default"), Image="swarm-build/blog:1", Mounts=[volume("blog_data", "", ReadOnly=True)])
    assert world.refusal(wanted, stacks=("shop", "blog")) == ""


def test_a_name_belongs_to_the_longest_known_stack(world):
    assert world.refusal(spec("shop_x_old")) == ""
    world.tx.create(AccessKey(id="a", name="a", grant=Grant("deploy", ["shop_x"])))
    assert re.search(r"shop_X_db .*taken", world.refusal(spec("shop_X_db")))
    assert re.search(r"shop_x_data .*reserved.*Rename", world.refusal(spec(Mounts=[volume("shop_x_data")])))
    assert world.refusal(spec("shop_x_old", User="a")) == ""
    assert world.refusal(spec("shop_x_db", stack="shop_x"), stacks=["shop_x"]) == ""
    assert re.search(r"shop_x_old .*taken", world.refusal(spec("shop_x_old", stack="shop_x"), stacks=["shop_x"]))


def test_a_secret_of_its_own_does_not_cover_another_stacks_name(world):
    world.as_key(lambda tx: blob(tx, Secret, "shop_blog_key", "shop"))
    wanted = spec(labels=BACKUP | {"swarm.backup.password": "blog_key"}, Mounts=DATA)
    assert grants_in(world.refusal(wanted)) == ["secret=blog_key"]


def test_a_later_secret_with_the_name_in_a_label_does_not_become_the_stacks(world):
    assert world.refusal(spec(labels=BACKUP, Mounts=DATA)) == ""
    later = blob(world.tx, Secret, "key", "")
    assert world.refusal(spec(labels=BACKUP, Mounts=DATA, User="a")) == ""
    with pytest.raises(InvalidArgument, match=r"'shop_key'.* backups .*shop_web"):
        world.refusal(lambda tx: secrets.remove(tx, Secret, "shop_key"))
    with pytest.raises(InvalidArgument, match="not found: key"):
        world.refusal(spec("shop_b", Secrets=[{"SecretID": later.id, "SecretName": "key", "File": {"Name": "a"}}]))


def test_a_secret_in_a_label_cannot_be_widened_to_a_mount(world):
    declare(world.tx, spec(labels=BACKUP | {"swarm.backup.password": "blog_key"}, Mounts=DATA))
    mounted = [{"SecretID": world.tx.by_name(Secret, "blog_key").id, "SecretName": "blog_key", "File": {"Name": "a"}}]
    assert grants_in(world.refusal(spec("shop_b", Secrets=mounted))) == ["secret=blog_key"]


def test_a_stack_does_not_keep_a_volume_that_it_declared_before_its_owner_came(world):
    assert world.refusal(spec(Mounts=[volume("shop_x_data")])) == ""
    world.tx.create(Volume(id="v", name="shop_x_data", labels={STACK: "shop_x"}))
    assert re.search(r"shop_x_data .*reserved.*Rename", world.refusal(spec(Mounts=[volume("shop_x_data")], User="a")))
    assert KeyReader(Grant("deploy", ["shop"]), world.tx).get(Volume, "v") is None


def test_no_alias_on_a_borrowed_network_is_another_stacks_name(world):
    wanted = spec(task=on("blog_default", Aliases=["web", "shop_web", "blog_web"]))
    assert grants_in(world.refusal(wanted, "network=blog_default")) == ["name=blog_web"]


def test_a_name_that_another_stacks_wildcard_or_proxy_serves_is_taken(world):
    declare(world.tx, spec("blog_all", {"swarm.http.host": "*.blog.test"}, stack="blog"))
    assert grants_in(world.refusal(spec(labels={"swarm.http.host": "a.blog.test"}))) == ["host=a.blog.test"]
    assert world.refusal(spec(labels={"swarm.http.host": "a.test,a.b.blog.test"})) == ""
    declare(world.tx, spec("proxy", stack="", ports=[{"PublishedPort": 443}]))
    assert grants_in(world.refusal(spec(labels={"swarm.http.host": "a.test,b.test"}))) == ["host=b.test"]


def test_a_volume_that_a_host_defines_with_options_is_no_plain_volume(world):
    declare(world.tx, spec(Mounts=[volume("shop_root", options=TO_ROOT)]))
    world.report(Found("shop_root", external=True))
    assert grants_in(world.refusal(spec(Mounts=[volume("shop_root")]))) == ["volume=shop_root"]


@pytest.mark.parametrize(
    ("has", "wider"),
    [
        (spec(Mounts=[bind("/a", ReadOnly=True)]), spec(Mounts=[bind("/a")])),
        (spec(Mounts=[bind("/a")]), spec(Mounts=[bind("/a/link")])),
        (spec(Mounts=[volume("uploads", "", ReadOnly=True)]), spec(Mounts=[volume("uploads", "")])),
        (spec(labels={"swarm.task.devices": "/dev/sda:r"}), spec(labels={"swarm.task.devices": "/dev/sda"})),
        (spec(Sysctls={"net.a": "1"}), spec(Sysctls={"net.a": "2"})),
        (
            spec(labels={"swarm.publish.addresses": "10.0.0.5"}, ports=[{"PublishedPort": 25}]),
            spec(ports=[{"PublishedPort": 25}]),
        ),
        (
            spec(ports=[{"PublishedPort": 25}]),
            spec(labels={"swarm.publish.ipv6": "true"}, ports=[{"PublishedPort": 25}]),
        ),
        (
            spec(labels={"swarm.http.host": "blog.test", "swarm.http.path": "/shop"}),
            spec(labels={"swarm.http.host": "blog.test", "swarm.http.path": "/admin"}),
        ),
    ],
)
def test_a_stack_keeps_its_privileges_but_cannot_widen_them(world, has, wider):
    declare(world.tx, has)
    assert world.refusal(replace(has, labels=has.labels | {"a": "b"})) == ""
    assert grants_in(world.refusal(wider))


def test_a_rollback_does_not_bring_back_what_an_administrator_has_removed(world):
    declare(world.tx, spec(Mounts=[bind("/")]))
    assert root_privileges(world.tx, ["shop", "blog"]) == [
        "service shop_web has bind=/, so a key that deploys shop can become root on a host"
    ]
    declare(world.tx, spec())
    assert root_privileges(world.tx, ["shop"]) == []
    assert grants_in(world.refusal(lambda tx: declare(tx, spec(), rollback="previous"))) == ["bind=/"]


def test_a_stored_login_goes_to_no_other_registry(world):
    declare(world.tx, spec(Image="registry.test/a:1"), registry_auth="of-an-administrator")
    assert world.refusal(spec(Image="registry.test/a:2")) == ""
    assert grants_in(world.refusal(spec(Image="other.test/a"))) == ["registry=other.test"]
    assert world.refusal(lambda tx: declare(tx, spec(Image="other.test/a"), registry_auth="its-own")) == ""


def backed_up(world, keep):
    record = world.tx.create(Volume(id="v", name="shop_data", labels={STACK: "shop"}, node_id="a"))
    plan = BackupPlan(repository="cluster", keep=keep)
    return record, world.tx.create(BackupState(id="v", plan=plan, snapshots=[Snapshot(id="a")]))


@pytest.mark.parametrize(
    ("before", "after", "deletes"),
    [({}, "99", True), ({"daily": 7}, "daily=6", True), ({"daily": 7}, "9", True), ({"daily": 7}, "daily=7,3", False)],
)
def test_a_stricter_retention_needs_a_grant_even_for_a_new_service(world, before, after, deletes):
    backed_up(world, before)
    refusal = world.refusal(spec(labels=BACKUP | {"swarm.backup.keep": after}, Mounts=DATA))
    assert grants_in(refusal) == ["retention=shop_data"] * deletes


def test_a_key_removes_no_password_that_backups_need(world):
    _, state = backed_up(world, {})
    plan = replace(state.plan, password_secret="shop_key")
    for changes in ({"plan": plan}, {"former": [FormerRepository(plan=plan)]}, {"former_password": "SHOP_key"}):
        world.tx.update(replace(state, **changes))
        assert re.search(r"shop_key .*open backups", world.refusal(lambda tx: secrets.remove(tx, Secret, "shop_key")))
    world.tx.update(replace(state, plan=plan, snapshots=[]))
    assert world.refusal(lambda tx: secrets.remove(tx, Secret, "shop_key")) == ""


def test_a_key_neither_deletes_nor_replaces_data(world):
    record, state = backed_up(world, {})
    for change in (
        lambda tx: tx.delete(Volume, "v"),
        lambda tx: tx.delete(BackupState, "v"),
        lambda tx: tx.update(replace(record, state=VolumeState.REMOVING)),
        lambda tx: tx.update(replace(state, job=Job(action=JobAction.RESTORE))),
        lambda tx: tx.update(replace(state, job=Job(expire_now=True))),
    ):
        assert re.search(r"delete .*volume", world.refusal(change))
    assert world.refusal(lambda tx: tx.update(replace(state, job=Job()))) == ""


def test_a_key_revives_only_its_own_secrets_and_writes_no_history(world):
    key = world.tx.by_name(Secret, "shop_key")
    declare(world.tx, spec(Secrets=[{"SecretID": key.id, "SecretName": "shop_key", "File": {"Name": "a"}}]))
    entry = history.begin(world.tx, Beginning(stack="shop"), RNG)
    history.keep(entry.id, world.tx.by_name(Service, "shop_web"), world.tx)
    world.as_key(lambda tx: declare(tx, spec()))
    world.as_key(lambda tx: secrets.remove(tx, Secret, key.id))
    assert world.tx.get(Retired, key.id)
    with pytest.raises(NotFound):
        world.as_key(lambda tx: secrets.revive(tx, key.id, "blog_a"), stacks=["blog"])
    assert grants_in(world.refusal(lambda tx: secrets.revive(tx, key.id, "blog_a"))) == ["name=blog_a"]
    assert world.refusal(lambda tx: secrets.revive(tx, key.id, "shop_key")) == ""
    assert "No access key" in world.refusal(lambda tx: history.begin(tx, Beginning(stack="shop"), RNG))


def test_a_refusal_does_not_turn_the_id_of_another_stacks_network_into_its_name(world):
    theirs = [NetworkAttachmentConfig(target=world.tx.by_name(Network, "blog_default").id)]
    said = world.refusal(replace(spec("shop_web"), networks=theirs))
    assert "networks" in said and "task template" in said and "blog" not in said


def test_what_stays_in_the_container_needs_no_grant(world):
    wanted = spec(
        Mounts=[bind("/etc/localtime", ReadOnly=True), in_memory("shop_cache")],
        Sysctls={"net.core.somaxconn": "4096", "kernel.shmmax": "9"},
        Ulimits=[{"Name": "nofile", "Soft": 9, "Hard": 9}, {"Name": "core"}],
    )
    assert world.refusal(wanted) == ""
    world.report(Found("shop_cache", external=True))
    entry = history.begin(world.tx, Beginning(stack="shop"), RNG)
    history.keep(entry.id, world.tx.by_name(Service, "shop_web"), world.tx)
    services.remove_service(world.tx, "shop_web")
    assert world.refusal(wanted) == ""


def test_the_options_of_a_tmpfs_do_not_open_a_volume_that_exists_with_others(world):
    declare(world.tx, spec(Mounts=[volume("shop_root", options=TO_ROOT)]))
    world.report(Found("shop_root", external=True))
    assert grants_in(world.refusal(spec(Mounts=[in_memory("shop_root")]))) == ["volume=shop_root"]


@pytest.mark.parametrize("alias", ["db", "DB", "tasks.db", "db.blog_default"])
def test_no_grant_gives_a_guest_a_name_of_the_networks_own_stack(world, alias):
    declare(world.tx, spec("blog_db", stack="blog", task=on("blog_default", Aliases=["db"])))
    wanted = spec(task=on("blog_default", Aliases=[alias]))
    refusal = world.refusal(wanted, "network=blog_default", "alias=blog_default/db")
    assert re.search(r"name db .*taken", refusal) and not grants_in(refusal) and "blog_db" not in refusal
    assert re.search(r"name db .*shop_web .*blog_db", service_warnings(world.tx, declare(world.tx, wanted))[-1])
    assert world.refusal(replace(wanted, labels=wanted.labels | {"a": "b"})) == ""


def test_two_guests_share_a_name_only_with_a_grant(world):
    network(world.tx, "proxy", "")
    declare(world.tx, spec("blog_web", stack="blog", task=on("proxy", Aliases=["web"])))
    wanted = spec(task=on("proxy", Aliases=["web"]))
    assert grants_in(world.refusal(wanted, "network=proxy")) == ["alias=proxy/web"]
    assert world.refusal(wanted, "network=proxy", "alias=proxy/web") == ""


def test_a_networks_stack_keeps_its_names_while_it_is_down(world):
    database = declare(world.tx, spec("blog_db", stack="blog", task=on("blog_default", Aliases=["db"])))
    history.keep(history.begin(world.tx, Beginning(stack="blog"), RNG).id, database, world.tx)
    services.remove_service(world.tx, "blog_db")
    assert re.search(
        r"name db .*taken", world.refusal(spec(task=on("blog_default", Aliases=["db"])), "network=blog_default")
    )


def test_a_networks_stack_is_not_advised_to_share_its_requests_with_a_guest(world):
    network(world.tx, "shop_back", "shop")
    declare(world.tx, spec("blog_db", stack="blog", task=on("shop_back", Aliases=["db"])))
    refusal = world.refusal(spec(task=on("shop_back", Aliases=["db"])))
    assert re.search(r"name db .*taken", refusal) and not grants_in(refusal)


def test_a_project_is_warned_of_a_name_that_a_service_without_a_stack_has(world):
    declare(world.tx, spec("db", stack="", task=on("blog_default")))
    stored = declare(world.tx, spec(task=on("blog_default", Aliases=["db"])))
    of_project = replace(stored, spec=replace(stored.spec, labels=stored.spec.labels | {COMPOSE: "1"}))
    assert re.search(r"both shop_web .* db\b", str(service_warnings(world.tx, of_project)))


def test_a_borrower_cannot_define_the_volume_as_a_tmpfs(world):
    declare(world.tx, spec("blog_files", stack="blog", Mounts=[volume("blog_files", "blog")]))
    options = {"DriverConfig": {"Options": {"type": "tmpfs", "device": "tmpfs"}}}
    wanted = spec(Mounts=[volume("blog_files", "", options=options, ReadOnly=True)])
    assert grants_in(world.refusal(wanted, "volume-ro=blog_files")) == ["volume-driver=local?device=tmpfs&type=tmpfs"]
