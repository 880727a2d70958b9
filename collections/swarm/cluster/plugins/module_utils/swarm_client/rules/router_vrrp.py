"""keepalived's files for a floating address. No I/O.

They name no other host, so hosts come and go without a change. Healthy routers have the same priority, so the address
stays where it is when one returns. The agent's router/floating.py reads ADDRESS_FILE and writes the lease.
"""

from __future__ import annotations

import ipaddress

PROGRAM = "/usr/sbin/keepalived"
SERVICE = "swarm-address.service"
UNIT_FILE = f"/etc/systemd/system/{SERVICE}"
FOLDER = "/etc/swarm-agent/floating"
ADDRESS_FILE, CONFIG_FILE, CHECK_FILE = (f"{FOLDER}/{name}" for name in ("address", "keepalived.conf", "check"))
LABEL = "swarm-floating"
"""It marks the address on its link, so that nothing takes it for the host's own."""

_CONFIG = """\
# Written by the module swarm_agent.
global_defs {{
  vrrp_version 3
  vrrp_mcast_group4 {group}
  # When two holders meet again, the one that stays tells the neighbours.
  vrrp_higher_prio_send_advert true
  vrrp_garp_master_delay 1
  max_auto_priority -1
  script_user root
  enable_script_security
}}
vrrp_script router {{
  script {check}
  interval 1
  timeout 5
  fall 2
  init_fail
}}
track_file rank {{
  file /run/swarm-address/rank
  # Unfit until the script has run. keepalived would go on without a script that it cannot use.
  init_file -254
}}
vrrp_instance swarm {{
  interface {link}
  virtual_router_id {number}
  priority 100
  advert_int 0.5
  virtual_ipaddress {{
    {address}/32 label {label}
  }}
  track_script {{
    router
  }}
  track_file {{
    rank weight 1
  }}
}}
"""

_CHECK = r"""#!/bin/bash
# Written by the module swarm_agent.
# Fails if the router does not answer. Otherwise it ranks the host, so a drained router is still better than none.
cd /run/swarm-address || exit 1
trap '' PIPE
ask() {
  exec 3<>/dev/tcp/127.0.0.1/80 &&
    printf '%bGET /.well-known/swarm-router/health HTTP/1.0\r\n\r\n' "$1" >&3 &&
    read -r -t 2 _ status _ <&3 && [[ $status == 200 || $status == 503 ]]
}
# The ports may belong to another program while this host is no router.
[[ -e /run/swarm-router/slots.json ]] || exit 1
# The agent has found that another router reaches more tasks.
[[ -e aside ]] && read -r aside <aside && (( aside > EPOCHSECONDS )) && exit 1
# With the setting proxy_protocol, the loopback address may count as a load balancer.
ask '' || ask 'PROXY UNKNOWN\r\n' || exit 1
read -r lease <lease
read -r before <rank
rank=$(( (status == 200) * 30 + (lease > EPOCHSECONDS) * 60 ))
[[ $rank == "$before" ]] || echo "$rank" >rank
"""

_UNIT = """\
# Written by the module swarm_agent.
[Unit]
Description=Floating address of the cluster's routers
Wants=network-online.target
# In a shutdown, the address leaves first.
After=network-online.target swarm-router.service swarm-agent.service
StartLimitIntervalSec=0

[Service]
Type=exec
ExecStart={program} --dont-fork --dont-respawn --vrrp --log-console --no-syslog --use-file {config} \\
  --pid /run/swarm-address/main.pid {pid_files}
# A keepalived that was killed leaves the address behind.
ExecStopPost=-ip -4 address flush to {address}/32 label {label}
KillMode=mixed
Restart=always
RestartSec=1s
RuntimeDirectory=swarm-address
RuntimeDirectoryMode=0700
SyslogIdentifier=swarm-address
# A late advertisement would make another host take the address.
Nice=-10
OOMScoreAdjust=-500
CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW CAP_NET_BIND_SERVICE CAP_SETUID CAP_SETGID CAP_KILL
NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=yes
PrivateTmp=yes
PrivateDevices=yes

[Install]
WantedBy=multi-user.target
"""


def parse_address(text: object) -> ipaddress.IPv4Address:
    """Read a floating address. Raises ValueError."""
    try:
        address = ipaddress.IPv4Address(str(text))
    except ValueError:
        raise ValueError(f"{text!r:.80} is not one IPv4 address without a prefix length, such as 192.0.2.10") from None
    if address.is_loopback or address.is_multicast or address.is_unspecified or address.is_reserved:
        raise ValueError(f"{address} is a reserved address")
    return address


def _derive_identity(address: str) -> tuple[int, int]:
    """Return the last byte of the multicast group, and the router id. No two addresses of a /18 share both."""
    group, number = divmod(int(parse_address(address)) % 2**14, 255)
    return 160 + group, 1 + number


def derive_multicast_group(address: str) -> str:
    """Return the multicast group of a floating address.

    It is not VRRP's usual group, where a gateway or another keepalived may use any router id. It is in 224.0.0.0/24,
    which switches forward without IGMP (RFC 4541)."""
    return f"224.0.0.{_derive_identity(address)[0]}"


def render_files(address: str, link: str, usage: str) -> dict[str, str]:
    """Return the content of each file by its path. `usage`: the output of `keepalived --help`."""
    # keepalived 2.3 locks the pid file of each part that it was built with, even of those that do not run.
    parts = [part for part in ("vrrp", "checkers", "bfd") if f"--{part}_pid" in usage]
    pid_files = " ".join(f"--{part}_pid /run/swarm-address/{part}.pid" for part in parts)
    group, number = derive_multicast_group(address), _derive_identity(address)[1]
    config = _CONFIG.format(address=address, link=link, group=group, number=number, check=CHECK_FILE, label=LABEL)
    unit = _UNIT.format(address=address, program=PROGRAM, config=CONFIG_FILE, pid_files=pid_files, label=LABEL)
    return {CHECK_FILE: _CHECK, CONFIG_FILE: config, UNIT_FILE: unit, ADDRESS_FILE: f"{address}\n"}
