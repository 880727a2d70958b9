"""The commands in the pages for users, and which test runs each of them.

A command is a line that begins with `$ ` or `# ` in a `console` block. A trailing comment, separated by two or more
spaces, is not part of the command.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PAGES = [
    *(ROOT / f"{name}.md" for name in ("README", "CONTRIBUTING", "SECURITY")),
    *sorted((ROOT / "docs").rglob("*.md")),
]
FOR_USERS = [ROOT / "README.md", *sorted((ROOT / "docs" / "guide").glob("*.md"))]
BLOCK = re.compile(r"^( *)```console\n(.*?)^ *```", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True, slots=True)
class Command:
    """One command of a page."""

    page: str
    text: str


def commands() -> list[Command]:
    """All commands of the pages for users."""
    found = []
    for page in FOR_USERS:
        for block in BLOCK.finditer(page.read_text()):
            for line in block.group(2).splitlines():
                match = re.match(r"\s*[$#] (.*)", line)
                if match:
                    text = re.split(r"\s{2,}(?=[#a-zA-Z])", match.group(1))[0].strip()
                    found.append(Command(page.name, text))
    return found


@dataclass(frozen=True, slots=True)
class Cover:
    """A pattern of commands, the test file that runs them, and a string that this file must contain."""

    pattern: str
    test: str
    text: str


def _verb(name: str) -> Cover:
    pattern = rf"ansible-playbook (-i \S+ )?playbooks/{name}\.yml\b.*"
    return Cover(pattern, "tests/operations/test_verbs.py", f'verb("{name}"')


COVERS = (
    # Getting started: CI runs these commands on a clean machine.
    Cover(r"apt-get install -y git make python3-venv", ".ci/run", "apt-get install"),
    Cover(r"git clone … swarm && cd swarm", ".ci/run", "from a clean clone"),
    Cover(r"git pull", ".ci/run", "make test"),
    Cover(r"make up|make status|make down|make test", "tests/unit/docs/test_docs.py", "test_targets_of_make"),
    Cover(r"export DOCKER_HOST=unix://\$PWD/\.lab/host1/docker\.sock", "tests/support/labkit.py", "docker.sock"),
    Cover(r"python3 -m venv \.venv && \.venv/bin/pip install \.", "Makefile", "-m venv"),
    Cover(r"cp inventories/three-nodes\.yml inventories/mine\.yml", "tests/unit/docs/test_docs.py", "three-nodes.yml"),
    # The cluster.
    Cover(r"(\.venv/bin/)?ansible-playbook -i inventories/(mine|lab)\.yml site\.yml( --check --diff)?",
          "tests/lab/test_site.py", '"site.yml", "-e", pinned, "--check", "--diff"'),
    Cover(r"ansible-playbook -i inventories/mine\.yml site\.yml --tags preflight",
          "tests/operations/test_verbs.py", '"site.yml", "--tags", "preflight"'),
    Cover(r"ansible-playbook -i inventories/mine\.yml site\.yml --skip-tags cluster",
          "tests/support/clusterkit.py", '"site.yml", "--skip-tags", "cluster"'),
    Cover(r"ANSIBLE_CALLBACKS_ENABLED=swarm\.cluster\.times ansible-playbook .*", "tests/operations/test_verbs.py",
          "swarm.cluster.times"),
    Cover(r"ansible-inventory -i inventories/mine\.swarm\.yml --graph", "tests/operations/test_verbs.py",
          "swarm.cluster.nodes"),
    *(_verb(name) for name in ("status", "services", "add_nodes", "drain", "remove_node", "upgrade", "rotate_tokens",
                               "rotate_ca", "adopt", "reset")),
    Cover(r"ansible-playbook (-i \S+ )?playbooks/(backup|restore)\.yml.*", "tests/lab/test_pki.py", "backup"),
    Cover(r"ansible-playbook .*playbooks/netcheck\.yml.*", "tests/lab/test_netcheck.py", "playbooks/netcheck.yml"),
    Cover(r"ansible-galaxy collection install \S+", "tests/operations/test_first_hour.py", '"collection", "install"'),
    Cover(r"ansible-playbook -i mine\.yml swarm\.cluster\.site", "tests/operations/test_first_hour.py", 'play("site")'),
    Cover(r"ufw allow from \S+", "tests/engines/test_engines.py", "ufw allow from"),
    # The docker command.
    Cover(r"docker( --context swarm)? node ls", "tests/support/clusterkit.py", '"node", "ls"'),
    Cover(r"docker( --context swarm)? service create --name hello .*", "tests/compat/test_tutorial.py",
          "service create"),
    Cover(r"docker service (ps hello|scale hello=5)", "tests/compat/test_tutorial.py", '"scale", "hello=5"'),
    Cover(r"curl http://ADDRESS:8080/", "playbooks/demo.yml", ":8080/"),
    # Troubleshooting: a test runs exactly these lines on a host.
    Cover(r"docker --context swarm service ps .*SERVICE|curl http://127\.0\.0\.1:PORT/|swarmctl status|"
          r"systemctl status swarm-agent|journalctl -u swarm-agent -n 50",
          "tests/operations/test_verbs.py", "test_commands_of_troubleshooting"),
    Cover(r"docker --context swarm node rm ID", "tests/lab/test_managers.py", "node rm"),
    Cover(r"docker --context swarm swarm init --force-new-cluster", "tests/lab/test_managers.py",
          "--force-new-cluster"),
    Cover(r"docker pull IMAGE", "tests/lab/test_lab.py", "registry"),
    # Services, security, monitoring.
    Cover(r"docker --context swarm service create .*--label swarm\.job\.cron=.*", "tests/compat/test_beyond.py",
          "swarm.job.cron"),
    Cover(r"swarmctl explain SERVICE", "tests/compat/test_beyond.py", '"explain"'),
    Cover(r"swarmctl rebalance( --dry-run| --auto on)?", "tests/compat/test_beyond.py", '"rebalance", "--auto", "on"'),
    Cover(r"docker build -t app \.|docker service create --name app --replicas 5 app", "tests/lab/test_images.py",
          "test_a_locally_built_image_runs_on_all_hosts"),
    Cover(r"docker (context create|--context) prod .*", "tests/lab/test_images.py",
          "test_build_and_deploy_through_an_ssh_context"),
    Cover(r"swarmctl image (ls|push|sharing).*", "tests/lab/test_images.py", '"swarmctl", "image", "push"'),
    Cover(r"docker --context swarm swarm join-token --rotate worker", "tests/beside/membership_story.py",
          "swarm join-token --rotate"),
    Cover(r"docker --context swarm swarm (ca --rotate|unlock-key --rotate|update --autolock=true|unlock)",
          "tests/lab/test_pki.py", "swarm ca --rotate"),
    Cover(r"journalctl -u swarm-agent -o cat \| sed .*swarm_agent\.audit.*", "tests/unit/api/test_audit.py",
          "swarm_agent.audit"),
    Cover(r"swarmctl top", "tests/unit/cli/test_top.py", '"top"'),
    Cover(r"(ssh -t -L \S+ MANAGER sudo )?swarmctl ui|swarmctl ui token (create|ls|rm).*",
          "tests/lab/test_page_gateway.py", '"swarmctl", "ui", "token"'),
    Cover(r"swarmctl members", "tests/unit/cli/test_members.py", '"members"'),
    Cover(r"curl --unix-socket /run/swarm-agent/docker\.sock http://agent/swarm-agent/metrics",
          "tests/lab/test_failures.py", "http://agent/swarm-agent/metrics"),
)  # fmt: skip


def cover(command: Command) -> Cover | None:
    """The entry of COVERS that matches a command, if any."""
    return next((item for item in COVERS if re.fullmatch(item.pattern, command.text)), None)


def of_page(page: str, pattern: str) -> list[str]:
    """The commands of a page that match the pattern, verbatim."""
    return [item.text for item in commands() if item.page == page and re.fullmatch(pattern, item.text)]
