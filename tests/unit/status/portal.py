"""A project of seven services with long names: four run, two are stopped, and one is a scheduled job."""

from msgspec.structs import replace

from swarm_agent.model.backup.default_backups import DefaultBackups
from swarm_agent.model.objects import JobStatus, Version
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.extensions import CRON
from swarm_agent.model.specs import ContainerSpec, HealthConfig, Replicated, ReplicatedJob, ServiceMode
from swarm_agent.model.states import TaskState
from tests.unit.status import kit

NAME = "customerportal"
PASSWORD = "hunter2"
CONTAINER = ContainerSpec(
    image="registry.example.com/customerportal/application:2.14.1",
    env=[f"DATABASE={PASSWORD}"],
    command=["login", PASSWORD],
    args=["--requirepass", PASSWORD],
    labels={"exporter.login": PASSWORD},
    healthcheck=HealthConfig(test=["CMD", "redis-cli", "-a", PASSWORD]),
)


def running(name, node_id="n1", volume=""):
    labels = {STACK: NAME, "dump": f"mysqldump -p{PASSWORD}"}
    service, task = kit.running(f"{NAME}_{name}", node_id, labels, volume)
    template = replace(task.spec, container_spec=replace(CONTAINER, mounts=task.spec.container_spec.mounts))
    return [replace(service, spec=replace(service.spec, task_template=template)), replace(task, spec=template)]


def without_tasks(name, mode):
    service, _ = running(name)
    return [replace(service, spec=replace(service.spec, mode=mode))]


def stopped(name):
    return without_tasks(name, ServiceMode(replicated=Replicated(replicas=0)))


def job(name, state=None, schedule="", node_id="n1"):
    service, task = running(name, node_id)
    run, mode = Version(index=1), ServiceMode(replicated_job=ReplicatedJob(max_concurrent=1, total_completions=1))
    spec = replace(service.spec, mode=mode, labels=service.spec.labels | ({CRON: schedule} if schedule else {}))
    service = replace(service, spec=spec, job_status=JobStatus(job_iteration=run))
    if state is None:
        return [service]
    status = replace(task.status, state=state)
    return [service, replace(task, job_iteration=run, desired_state=TaskState.COMPLETE, status=status)]


def project(node_id="n1"):
    return [
        DefaultBackups(id=DefaultBackups.ID),  # the owner has turned them off
        *running("storefront", node_id),
        *running("background_notification_worker", node_id),
        *running("postgresql-primary", node_id, f"{NAME}_postgresql_data"),
        *running("elasticsearch", node_id),
        *stopped("administration_dashboard"),
        *stopped("mailcatcher"),
        *job("nightly_invoice_export", TaskState.COMPLETE, "CRON_TZ=Europe/Berlin 30 2 * * *", node_id),
    ]
