"""Generates files from the variables in roles/swarm/vars/main.yml.

    python docs/variables.py            writes the output
    python docs/variables.py --check    exits with code 1 if the output is out of date

It writes their defaults (roles/swarm/defaults/main.yml), docs/ansible/variables.md, and the list in
inventories/three-nodes.yml.
"""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[1]
ROLE = ROOT / "roles" / "swarm"
SAMPLE = ROOT / "inventories" / "three-nodes.yml"
MARKED = re.compile(r"( +# docs/variables\.py\n).*?( +# end\n)", re.DOTALL)

GROUPS = {
    "Engines": "engine",
    "Agents": "agent unlock",
    "HTTPS": "router",
    "Certificates": "certificates",
    "Membership": "cluster firewall preflight offsite default image",
    "`drain.yml`, `remove_node.yml`, `replace_node.yml`": "node availability drain replacement abandon allow drop",
    "`reboot.yml`": "reboot",
    "`upgrade.yml`": "upgrade",
    "`backup.yml`, `restore.yml`": "backup restore snapshot",
    "`rotate_ca.yml`, `rotate_tokens.yml`": "rotate revoke",
    "`services.yml`": "services registry with exact",
    "`adopt.yml`": "adopt",
    "`netcheck.yml`, `reset.yml`": "netcheck reset",
}
"""For each heading, the words after `swarm_` that put a variable under it."""

INVENTORY = ("Engines", "Agents", "HTTPS", "Certificates", "Membership")
"""The groups of variables that users set in an inventory rather than with -e."""

DEFAULTS = """---
# Written by docs/variables.py from vars/main.yml.
"""
PAGE = """# Variables

Written by `docs/variables.py`; do not edit it. Set variables in your inventory, in `group_vars` or with `-e`. A
value of the wrong type, or a key that a dictionary does not have, stops the run before anything changes. A name that
looks like a misspelt variable causes a warning, or an error if it resembles the variable for encryption or backups.
"""


def group_of(name: str) -> str:
    """The heading of a variable."""
    if name == "swarm_backup_folders":  # for volumes, not for backup.yml
        return "Agents"
    word = name.split("_")[1]
    return next(heading for heading, words in GROUPS.items() if word in words.split())


def plain(text: str) -> str:
    """A description without Ansible's markup."""
    text = re.sub(r"\bM\(swarm\.cluster\.(\w+)\)", r"[`\1`](modules.md#\1)", text)
    return " ".join(re.sub(r"\bC\(([^()]*)\)", r"`\1`", text).split())


def defaults(options: dict[str, Any]) -> str:
    """The role's defaults."""
    lines = [f"{name}: {json.dumps(option['default'])}" for name, option in options.items() if "default" in option]
    return DEFAULTS + "\n".join(lines) + "\n"


def page(options: dict[str, Any]) -> str:
    """The reference for users."""
    parts = [PAGE]
    for heading in GROUPS:
        parts.append(f"\n## {heading}\n\n| Variable | Default | Meaning |\n| --- | --- | --- |\n")
        for name, option in options.items():
            if group_of(name) == heading:
                default = f"`{json.dumps(option['default'])}`" if "default" in option else ""
                choices = [f"`{choice}`" for choice in option.get("choices", []) if choice]
                told = plain(option["description"]) + (f" One of {', '.join(choices)}." if choices else "")
                if keys := option.get("allowed_keys"):
                    told += f" Keys: {', '.join(f'`{key}`' for key in keys)}."
                parts.append(f"| `{name}` | {default} | {told} |\n")
    return "".join(parts)


def sample(options: dict[str, Any]) -> str:
    """Return the inventory variables and their defaults as comments."""
    chosen = {name: option for name, option in options.items() if group_of(name) in INVENTORY}
    return "".join(f"    # {name}: {json.dumps(option['default'])}\n" for name, option in chosen.items())


def main() -> int:
    options = yaml.safe_load((ROLE / "vars" / "main.yml").read_text())["swarm_variables"]
    inventory, count = MARKED.subn(lambda match: f"{match[1]}{sample(options)}{match[2]}", SAMPLE.read_text())
    if count != 1:
        sys.exit(f"{SAMPLE.name}: {count} places for the list of variables, wanted 1")
    wanted = {
        ROLE / "defaults" / "main.yml": defaults(options),
        ROOT / "docs" / "ansible" / "variables.md": page(options),
        SAMPLE: inventory,
    }
    stale = [path for path, text in wanted.items() if not path.exists() or path.read_text() != text]
    if sys.argv[1:] == ["--check"]:
        return 1 if stale else 0
    for path in stale:
        path.write_text(wanted[path])
    return 0


if __name__ == "__main__":
    sys.exit(main())
