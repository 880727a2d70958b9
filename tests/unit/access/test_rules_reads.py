"""What a key sees of the store."""

import base64

import pytest
from msgspec.structs import replace

from swarm_agent.access.reads import KeyReader
from swarm_agent.manager import history
from swarm_agent.manager.orchestrator.tasks import new_task
from swarm_agent.model.backup import backup_labels
from swarm_agent.model.backup.backups import BackupPlan, BackupState
from swarm_agent.model.base import encode_stored
from swarm_agent.model.image.image_copies import ImageRecord, key_of
from swarm_agent.model.kinds import KINDS
from swarm_agent.model.objects import Config, Fault, Network, NetworkAttachment, Node, Secret, Service, Task
from swarm_agent.model.routing import routes
from swarm_agent.model.routing.certificates import Certificate, Issuers
from swarm_agent.model.routing.route_messages import RouterReport
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.stack.access import AccessKey, Grant
from swarm_agent.model.stack.deployments import Beginning, Retired
from swarm_agent.model.stack.releases import Release, ReleaseStep
from swarm_agent.model.stack.variables import Variable, VariableRecord
from swarm_agent.model.volume.volumes import Volume
from tests.unit.access.world import MARK, RNG, World, bind, blob, declare, network, spec, volume

VALUE = "hush"


def everything(world, role, *allow):
    reader = KeyReader(Grant(role, ["shop"], list(allow)), world.tx)
    return b"".join(encode_stored(obj) for kind in KINDS for obj in reader.all(kind)).decode()


def run(tx, service, attached):
    """Give the service a task and a history."""
    task = new_task(service, f"task-{service.id}", tx.now)
    tx.create(replace(task, networks_attachments=[NetworkAttachment(network=attached)]))
    history.keep(history.begin(tx, Beginning(stack=service.spec.labels[STACK]), RNG).id, service, tx)


@pytest.fixture
def world():
    """The stack shop has VALUE wherever a Compose file can put a variable."""
    world = World()
    tx, own = world.tx, {STACK: "shop", "a": VALUE}
    labels = {
        "a": VALUE,
        "swarm.http.host": "shop.test",
        "swarm.http.header.x-key": VALUE,
        "swarm.http.forward_auth": f"login/check?key={VALUE}",
        "swarm.volumes": "managed",
        "swarm.backup.repository": "cluster",
        "swarm.backup.password": "key",
        "swarm.backup.command": VALUE,
    }
    wanted = spec(
        labels=labels,
        task={"LogDriver": {"Name": "splunk", "Options": {"splunk-token": VALUE}}},
        Mounts=[volume("shop_data", labels=own), bind(f"/{VALUE}")],
        Healthcheck={"Test": ["CMD", VALUE]},
        Labels=own,
        Sysctls={"net.a": VALUE},
        Env=[f"PASSWORD={VALUE}"],
        **dict.fromkeys(("Command", "Args", "Hosts", "Groups"), (VALUE,)),
        **dict.fromkeys(("User", "Dir", "Hostname"), VALUE),
    )
    declare(tx, wanted, registry_auth=MARK)
    run(tx, declare(tx, wanted), network(tx, "shop_default", "shop", Labels=own))
    run(tx, blog := tx.by_name(Service, f"blog_{MARK}"), tx.by_name(Network, "blog_default"))
    config = blob(tx, Config, "shop_file", "shop", VALUE, labels=own | {"swarm.cluster.content": VALUE})
    tx.create(Retired(id="r1", config=config))
    tx.create(Retired(id="r2", secret=blob(tx, Secret, "shop_old", "shop")))
    tx.create(Volume(id="v", name="shop_data", labels=own))
    tx.create(BackupState(id="v", plan=BackupPlan(command=VALUE)))
    tx.create(BackupState(id="v-blog", plan=BackupPlan(command=MARK)))
    tx.create(Variable(id="shop/A", stack="shop", name="A", data=VALUE.encode()))
    tx.create(Variable(id="blog/A", stack="blog", name="A"))
    tx.create(VariableRecord(id="shop/1/0", stack="shop", name="A", data=VALUE))
    tx.create(VariableRecord(id="blog/1/0", stack="blog", name="A"))
    tx.create(Certificate(id="shop.test", private_key=MARK))
    tx.create(Certificate(id="blog.test"))
    tx.create(Issuers(id=Issuers.ID, ca_key=MARK, account_key=MARK))
    tx.create(RouterState(id="a", report=RouterReport(error=MARK, problems={blog.id: MARK})))
    tx.create(AccessKey(id="a", name=MARK))
    tx.create(Release(id="r-shop", stack="shop", quotes=[VALUE]))
    tx.create(Release(id="r-blog", stack="blog"))
    tx.create(ReleaseStep(id="r-shop.0.0", release_id="r-shop", former_auth=MARK))
    tx.create(history.describe_service(tx, "r-blog", blog))
    tx.update(replace(tx.all(Node)[0], faults=[Fault(subject=MARK)]))
    cluster = tx.cluster()
    tx.update(replace(cluster, spec=replace(cluster.spec, labels={"swarm.http.acme.eab_id": MARK, "a": MARK})))
    return world


def holds(text, word):
    return word in text or base64.b64encode(word.encode()).decode() in text


@pytest.mark.parametrize("role", ["view", "deploy"])
def test_a_key_sees_nothing_of_other_stacks_and_no_key_of_the_cluster(world, role):
    seen = everything(world, role)
    assert not [word for word in (MARK, "blog", "uploads", "SWMTKN", "private") if holds(seen, word)]
    assert "shop_web" in seen and "ingress" in seen and "shop.test" in seen


def test_only_a_deploy_key_sees_values(world):
    assert not holds(everything(world, "view"), VALUE)
    stored = world.tx.by_name(Service, "shop_web")
    assert KeyReader(Grant("deploy", ["shop"]), world.tx).get(Service, stored.id).spec == stored.spec


def test_routes_and_backup_plans_can_be_read_without_values(world):
    reader = KeyReader(Grant("view", ["shop"]), world.tx)
    [service] = reader.find(Service, http_host="shop.test")
    assert routes.routing(service.spec.labels) and backup_labels.plan_of(service.spec.labels)
    assert service.spec.task_template.container_spec.env == ["PASSWORD=(hidden)"]


def test_lookups_find_only_what_the_key_sees(world):
    reader, blog = KeyReader(Grant("deploy", ["shop"]), world.tx), world.tx.by_name(Service, f"blog_{MARK}")
    assert not (reader.get(Service, blog.id) or reader.by_name(Service, blog.spec.name))
    assert not (reader.by_prefix(Service, blog.id[:6]) or reader.find(Task, service_id=blog.id))


def test_a_key_sees_what_it_may_borrow_but_not_who_else_uses_it(world):
    assert "blog_key" in (seen := everything(world, "deploy", "secret=blog_key")) and not holds(seen, MARK)
    declare(world.tx, spec("shop_b", task={"Networks": [{"Target": "blog_default"}]}))
    assert KeyReader(Grant("deploy", ["shop"]), world.tx).by_name(Network, "blog_default").spec.labels == {}


def test_a_relabelled_service_shows_nothing_of_its_former_stack(world):
    declare(world.tx, spec(f"blog_{MARK}"))
    assert f"A={MARK}" not in everything(world, "deploy")


def test_a_key_sees_only_the_records_of_its_stacks_images(world):
    tx = world.tx
    declare(tx, spec("shop_worker", Image="worker:1"))
    for reference in ("worker:1", "private:1"):
        tx.create(ImageRecord(id=key_of(reference), reference=reference))
    seen = KeyReader(Grant("deploy", ["shop"], []), tx).all(ImageRecord)
    assert [record.reference for record in seen] == ["worker:1"]
