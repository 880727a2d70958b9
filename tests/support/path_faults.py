"""Breaks the data path between two hosts, while gossip and the managers' connections keep working.

The rules are at the ingress hook of the receiver's interface, where neither the agent's rules nor a flush of iptables
affect them. Each call breaks one direction. A host is one of the lab or of the network test bed.
"""

TABLE = "netdev swarmpaths"
LARGE = 1200  # bytes


def close_port(host, sender, ports=(4789, 4790)):
    """Drop what `sender` sends to the host's ports for VXLAN and WireGuard."""
    _drop(host, sender, f"udp dport {{ {', '.join(map(str, ports))} }}")


def lose_large_packets(host, sender, ports=(4789, 4790)):
    """Drop only the large packets to these ports."""
    _drop(host, sender, f"udp dport {{ {', '.join(map(str, ports))} }} ip length gt {LARGE}")


def drop_all(host, sender):
    """Drop all IP packets of `sender`."""
    _drop(host, sender, "")


def heal(host):
    """Remove the host's rules, if it has any."""
    _nft(host, f"add table {TABLE} ; delete table {TABLE}")


def _drop(host, sender, match):
    chain = f"add chain {TABLE} cut {{ type filter hook ingress device eth0 priority 0 ; }}"
    _nft(host, f"add table {TABLE} ; {chain} ; add rule {TABLE} cut ip saddr {sender.address} {match} drop")


def _nft(host, script):
    if hasattr(host, "exec"):
        host.exec("nft", script)
    else:
        host.run(f"nft {script}")
