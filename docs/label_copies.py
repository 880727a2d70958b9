"""Writes the collection's copies of the agent's table of labels and its rules. `--check` only compares.

The collection runs on controllers and hosts that cannot import the agent.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path

from swarm_agent.model.label import label_rules
from swarm_agent.model.label.label_rules import Label
from swarm_agent.model.label.label_table import TABLE

FOLDER = Path(__file__).resolve().parents[1] / "collections/swarm/cluster/plugins/module_utils/swarm_client/rules"
HEAD = """\
# Written by docs/label_copies.py from the agent's model/label/{name}. Change that, and run `make reference`.
"""
TABLE_TEXT = '''\
"""All labels of this project: where each belongs, and which feature level it needs."""

from __future__ import annotations

from .label_rules import Label, LabelTable, Place

_ROWS = (
{rows})

TABLE = LabelTable(_ROWS)
'''


def row_text(row: Label) -> str:
    arguments = [json.dumps(row.name), f"Place.{row.place.name}", str(row.level)]
    if row.levels_by_value:
        arguments.append(repr(row.levels_by_value).replace("'", '"'))
    if row.is_internal:
        arguments.append("is_internal=True")
    return f"    Label({', '.join(arguments)}),\n"


def main() -> int:
    texts = {
        "label_rules.py": Path(label_rules.__file__).read_text(),
        "label_table.py": TABLE_TEXT.format(rows="".join(map(row_text, TABLE.rows))),
    }
    wanted = {FOLDER / name: HEAD.format(name=name) + text for name, text in texts.items()}
    if sys.argv[1:] == ["--check"]:
        return int(any(path.read_text() != text for path, text in wanted.items()))
    for path, text in wanted.items():
        path.write_text(text)
    return 0


if __name__ == "__main__":
    sys.exit(main())
