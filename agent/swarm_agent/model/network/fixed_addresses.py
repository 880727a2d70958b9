"""The addresses that a service asks for, as Compose's `ipv4_address` does. Pure.

All tasks of the service get the address, and the service holds it between them. So it has one task at a time.
"""

from __future__ import annotations

from swarm_agent.model.specs import TaskSpec
from swarm_client.rules.subnets import FIXED_ADDRESS

from .addresses import is_ipv4


def list_fixed_addresses(spec: TaskSpec) -> dict[str, str]:
    """Return the address for each network's id. An older release may have stored any text as the option."""
    wanted = {network.target: network.driver_opts.get(FIXED_ADDRESS) for network in spec.networks}
    return {target: address for target, address in wanted.items() if address and is_ipv4(address)}
