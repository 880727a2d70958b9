"""Turns the entries of the top-level key `jobs` into services, so that all later steps know only services.

Each gets a schedule, if only the one that is never due. So no deployment runs it, as `docker compose up` does not.
The rules are those of https://docs.docker.com/reference/compose-file/jobs/.
"""

from __future__ import annotations

from dataclasses import replace

from ..rules.job_labels import COMPOSE_JOB, CRON, MANUAL, MISSED, ON_DEMAND, OVERLAP
from .keys import JOB, SERVICE
from .nodes import Findings, Node


def fold_jobs(document: Node, findings: Findings) -> Node:
    """Return a merged document with its jobs among its services. Errors go to `findings`."""
    services, jobs = dict(document["services"].items()), document["jobs"]
    for name, job in jobs.items():
        with findings.collect_errors():
            if name in services:
                raise job.make_error(f"{services[name].place} has a service of this name; rename one of them")
            services[name] = _convert_job(job, findings)
    for name, service in services.items():
        links = [] if jobs.has(name) else [(link.value.partition(":")[0], link) for link in service["links"]]
        for other, entry in (*service["depends_on"].items(), *links):
            if jobs.has(other) and jobs.has(name):
                advice = f"remove the entry, and start {other} first with `swarm job run {other}`"
                findings.refuse(entry, f"a job cannot start another job here; {advice}")
            elif jobs.has(other):
                advice = f"to run {other} with each deployment, move it to services"
                findings.refuse(entry, f"a service cannot depend on an entry of jobs; {advice}")
    entries = {key: node for key, node in document.items() if key != "jobs"}
    return document.replace_value({**entries, "services": document["services"].replace_value(services)})


def _convert_job(job: Node, findings: Findings) -> Node:
    entries = {key: node for key, node in job.items() if key != "triggers"}
    for key, node in entries.items():
        if JOB.keys[key] is not SERVICE.keys[key]:
            findings.refuse(node, JOB.keys[key].text)
    for name, node in job["labels"].items():
        if name.startswith("swarm.job."):
            findings.refuse(node, "the key triggers says when this job runs; remove the label")
    deploy = job["triggers"].wrap({"mode": "replicated-job", "labels": _translate_triggers(job["triggers"])})
    return job.replace_value({**entries, "deploy": deploy})


def _translate_triggers(triggers: Node) -> dict[str, Node]:
    manual, schedules = triggers["manual"], list(triggers["schedule"])
    if manual.value is None and not schedules:
        raise triggers.make_error("a job needs a trigger; write manual: true, or a schedule")
    if manual and schedules:
        raise manual.make_error("Compose refuses this with a schedule; without it, you can still start the job by hand")
    if schedules[1:]:
        raise schedules[1].make_error("a job can have only one schedule; an override file replaces it with !override")
    labels = {COMPOSE_JOB: triggers.wrap("true"), CRON: triggers.wrap(ON_DEMAND)}
    if manual.value is False:
        labels[MANUAL] = manual.wrap("false")
    return labels | (_translate_schedule(schedules[0]) if schedules else {})


def _translate_schedule(schedule: Node) -> dict[str, Node]:
    cron, zone = schedule["cron"], schedule["timezone"]
    if not cron:
        raise cron.make_error('the schedule needs a cron expression, such as "30 2 * * *"')
    text = f"CRON_TZ={zone.value} {cron.value}" if zone else cron.value
    labels = {CRON: replace(cron.wrap(text), variables=(*cron.variables, *zone.variables))}
    if schedule.get("concurrency") == "queue":
        labels[OVERLAP] = schedule["concurrency"]
    if schedule.get("missed_fires") == "skip":
        labels[MISSED] = schedule["missed_fires"]
    return labels
