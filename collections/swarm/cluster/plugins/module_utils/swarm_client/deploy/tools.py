"""Prepares the run of a service that is not deployed, such as a tool under a profile. No release is needed for that.

It plans the service as a deployment would, builds its image, and creates the networks, secrets and configs that the
stack lacks. The next deployment removes those that no service uses.
"""

from __future__ import annotations

from ..api.answers import Json
from ..resources import blobs
from .changes import CreateBlob, CreateNetwork
from .data.project_folders import PATH, format_folder, read_mount_labels
from .deployment import Deployment
from .phases.building import build_and_plan, plan_and_fetch
from .state import list_mounts


def prepare_tool(deployment: Deployment, short: str) -> Json:
    """Return the fields of a run's request for one service of the deployment. Raises ClientError."""
    client = deployment.client
    deployment.follower.await_turn(deployment.options.timeout)
    plan = build_and_plan(deployment, plan_and_fetch(deployment)).plan
    for change in plan.changes:
        if isinstance(change, CreateNetwork):
            client.post("/networks/create", change.request)
        elif isinstance(change, CreateBlob):
            if change.replaces:
                client.delete(f"/{change.kind}s/{change.replaces['ID']}")
            client.post(f"/{change.kind}s/create", blobs.create_request(change.kind, change.name, change.wanted))
    spec = plan.services[short].spec
    for mount in list_mounts(spec):
        if (folder := read_mount_labels(mount).get(PATH)) and not mount.get("ReadOnly") and mount["Type"] == "volume":
            export = f"`swarm volume export {mount['Source']} FOLDER` gets its files"
            deployment.follower.tell(f"The folder {format_folder(folder)} is a volume in the cluster; {export}.")
    return {"Spec": spec, "RegistryAuth": deployment.services.choose_login(None, spec)}
