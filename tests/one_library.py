"""Makes both names of the client library mean the same modules, in the tests' own process.

The product never loads both: Ansible imports the library below module_utils, and the commands import `swarm_client`.
A test calls modules and commands side by side. With two copies, a patch or a fake's error would reach only one of them.
"""

import importlib
import importlib.util
import sys

MODULE_UTILS = "ansible_collections.swarm.cluster.plugins.module_utils."


class AliasFinder:
    def find_spec(self, name, _path=None, _target=None):
        is_library = f"{name}.".startswith(f"{MODULE_UTILS}swarm_client.")
        return importlib.util.spec_from_loader(name, self) if is_library else None

    def create_module(self, _spec):
        return None

    def exec_module(self, module):
        sys.modules[module.__name__] = importlib.import_module(module.__name__.removeprefix(MODULE_UTILS))


def install():
    sys.meta_path.insert(0, AliasFinder())
