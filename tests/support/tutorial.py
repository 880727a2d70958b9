"""The steps of docs/start/tutorial.md, and the removal of what they leave on the lab's hosts."""

from tests.support.labkit import ROOT
from tests.support.reader import sections

PAGE = sections(ROOT / "docs" / "start" / "tutorial.md")
AFTER_DEPLOY = [heading for heading in list(PAGE)[list(PAGE).index("Deploy") + 1 :] if PAGE[heading]]


def start_over(lab):
    """Remove the cluster, the routers, and the data and images of the example. A host may have no agent yet."""
    lab.restore()
    for host in lab:
        if host.exec("systemctl is-active swarm-agent", check=False).code:
            continue
        host.docker("swarm leave --force", check=False, timeout=120)
        host.engine("volume rm --force notes_data notes.data notes.www")
        names = ("notes-*", "swarm-build/notes", "postgres:17", "python:3.13-alpine")
        if images := host.engine("images", "--quiet", *(f"--filter=reference={name}" for name in names)).lines:
            host.engine("rmi", "--force", *dict.fromkeys(images), check=False)
        host.exec("systemctl disable --now swarm-router; rm -rf /etc/systemd/system/swarm-router.service", check=False)
        host.exec("rm -rf /run/swarm-router /var/backups/swarm /var/lib/docker/swarm-volumes; systemctl daemon-reload")
