---
minor_changes:
  - agent - raises the limits of the kernel's neighbour table, as Swarm does.
  - agent - its routing rules have the priorities 1074 to 1078, and the marks of mesh connections have the form
    ``0x7300nnnn``. Open connections survive the upgrade.
bugfixes:
  - agent - the cluster works beside Tailscale and wg-quick, also with ``src_valid_mark=1``, and no longer routes their
    packets.
  - agent - published ports work beside firewalld without a rule, also on hosts with IPVS.
  - agent - published ports work on hosts with ``net.ipv4.conf.all.rp_filter=1``.
  - agent - systemd-networkd no longer deletes the agent's routing rules.
  - agent - a host refuses and removes a network that covers its address, gateway or DNS server, or another host of the
    cluster. The task's error says so.
  - agent - a lower MTU of the host reaches existing networks and running containers. A data path with an MTU below 1330
    works.
  - agent - a host that leaves its cluster removes its links and rules also if it has reached no manager since the agent
    started.
security_fixes:
  - agent - a task on an internal network no longer reaches servers or published ports of the hosts.
