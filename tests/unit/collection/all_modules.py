"""All modules of the collection, for the rules that hold for each of them."""

import functools
import importlib

import yaml

from tests.support.labkit import ROOT

COLLECTION = ROOT / "collections/swarm/cluster"
PLUGINS = "ansible_collections.swarm.cluster.plugins"
NAMES = sorted(path.stem for path in (COLLECTION / "plugins/modules").glob("swarm_*.py"))


@functools.cache
def read_options(name):
    """Return a module's documented options."""
    documentation = yaml.load(importlib.import_module(f"{PLUGINS}.modules.{name}").DOCUMENTATION, yaml.CSafeLoader)
    options = {}
    for fragment in documentation.get("extends_documentation_fragment", ()):
        file, _dot, part = fragment.removeprefix("swarm.cluster.").partition(".")
        texts = importlib.import_module(f"{PLUGINS}.doc_fragments.{file}").ModuleDocFragment
        options |= yaml.load(getattr(texts, part.upper() or "DOCUMENTATION"), yaml.CSafeLoader)["options"]
    for key, option in (documentation.get("options") or {}).items():
        options[key] = options.get(key, {}) | option
    return options


def fill_each(options, value, prefix=""):
    """Yield the path of each option that can hold free text, and the arguments that give it this value."""
    for name, option in options.items():
        kind = option.get("elements") or option["type"]
        if "suboptions" in option:
            filled = fill_each(option["suboptions"], value, f"{prefix}{name}.")
        elif kind in ("str", "path", "dict", "raw") and "choices" not in option:
            filled = [(prefix + name, {"key": value} if kind == "dict" else value)]
        else:
            continue
        for path, inner in filled:
            yield path, {name: [inner] if option["type"] == "list" else inner}
