"""What the oracle observes of each row in swarm_client/rules/compose_differences.py.

A difference is a line `EVENT SERVICE: SUBJECT: COMPOSE'S VALUE -> THE CLUSTER'S`. A pattern must match a whole line.
Keep patterns narrow: name the services and both values, so that a row hides nothing else.
"""

import re

ALWAYS, ANY = r"\w+", r"\w+"
AGAIN = "(crash|restart|reboot|move)"
SENT = r"(/probe\.py|/private/\w+|/run/secrets/\w+|/settings|/conf|/site)"
IN_CONTAINER = "(/token|/token_config|/greeting)"

PATTERNS = {
    "kept-host-name": [f"{ALWAYS} (db|slow): host name is the container's id: True -> False"],
    "moved-container": [
        "move (web|db): keeps /tmp: True -> False",
        "move (web|pair|patient|inner|edge|built|included): keeps its host name: True -> False",
    ],
    "no-restart": ["(crash|sicken|reboot) unset: (containers|starts): 0 -> 1"],
    "restart-delay": ["crash retry: returns at once: True -> False"],
    "unhealthy": ["sicken patient: (signals: None -> SIGTERM|starts: 0 -> 1)"],
    "early-check": [f"({ALWAYS} web|{AGAIN} db): first check: after the interval -> early"],
    "start-order": [f"{AGAIN} web: waits for db: False -> True"],
    "job-restart": ["restart migrate: starts: 1 -> 0"],
    "drain": ["restart slow: new connections after the signal: True -> False"],
    "virtual-address": [
        rf"{ALWAYS} {ANY}: (IPv6 )?address of \S+: (?P<service>\w+)( (?P=service))? -> virtual-(?P=service)",
        f"{ALWAYS} pair: address of pair: pair pair -> pair",
    ],
    "peer-address": [
        rf"{ALWAYS} (?P<client>web|db|inner): address that (web|db|edge) sees: (?P=client) -> (gateway|another)",
        rf"{ALWAYS} (web|db|inner): name that (web|db|edge) sees: \S+ -> unknown",
        rf"{ALWAYS} (?P<own>\w+): name (of its own address|that patient sees): \S+ -> "
        r"oracle_(?P=own)\.1\.TASK\.oracle_\w+",
    ],
    "container-name": ["start web: gets a signal for its container_name: 1 -> 0"],
    "subnet": [f"{ALWAYS} {ANY}: network pool: a /16 in 172.x -> a /24 in 10.x"],
    "gateway": [f"{ALWAYS} edge: network gateway: 192.168.77.254 -> gateway"],
    "mtu": [f"{ALWAYS} {ANY}: network mtu: 1500 -> 1450"],
    "ingress": [f"{ALWAYS} built: network interfaces: 1 -> 2"],
    "resolver": [f"{ALWAYS} limited: resolver nameserver: 127.0.0.11 -> gateway"],
    "ipv6-only": [
        f"{ALWAYS} outside: port 8082/tcp at (127.0.0.1: closed -> open|198.51.100.1: closed -> 198.51.100.2)"
    ],
    "ipv6-client": [rf"{ALWAYS} outside: port \S+ at 2001:db8::1: gateway -> 169.254.77.1"],
    "sent-file": [
        f"{ALWAYS} {ANY}: mount {SENT}: ro -> ro tmpfs",
        f"{ALWAYS} db: mount {IN_CONTAINER}: None -> ro tmpfs",
        f"{ALWAYS} db: write to /greeting: works -> fails",
        f"{ALWAYS} (web|db): mode of (/conf/public|/settings|/site/index.html): -rw-r--r-- -> -r--r--r--",
    ],
    "private-owner": ["(start|crash|sicken|restart|reboot) slow: owner of /private/root: 0:0 -> 65534:65534"],
    "data-folder": [f"{ALWAYS} db: mount /data: rw -> rw master"],
    "stated-owner": [
        f"{ALWAYS} db: mode of /run/secrets/renamed: -rw-r--r-- -> -r--r-----",
        f"{ALWAYS} db: owner of /run/secrets/renamed: 0:0 -> 1000:2000",
        f"{ALWAYS} db: owner of (/token|/greeting): 1000:1000 -> 1000:2000",
    ],
    "template": [rf"{ALWAYS} limited: variable TEMPLATE: {re.escape('{{.Task.Slot}}')} -> 1"],
    "labels": [f"{ALWAYS} {ANY}: has the labels of Compose: True -> False"],
    "log-limit": [f"{ALWAYS} {ANY}: logging: json-file -> json-file max-file=3 max-size=10m"],
}


def compare(event, theirs, ours):
    """Return a line for each fact that differs. Of a service that only one side runs, its numbers say it all."""
    lines = []
    for service, subject in sorted({*theirs, *ours}):
        runs_once = [side.get((service, "containers")) for side in (theirs, ours)].count("0") == 1
        values = theirs.get((service, subject)), ours.get((service, subject))
        if values[0] != values[1] and (subject in ("containers", "starts") or not runs_once):
            lines.append(f"{event} {service}: {subject}: {values[0]} -> {values[1]}")
    return lines


def list_unexplained(lines):
    patterns = [pattern for own in PATTERNS.values() for pattern in own]
    return [line for line in lines if not any(re.fullmatch(pattern, line) for pattern in patterns)]


def list_unobserved(lines):
    pairs = [(name, pattern) for name, own in PATTERNS.items() for pattern in own]
    return [f"{name}: {pattern}" for name, pattern in pairs if not any(re.fullmatch(pattern, it) for it in lines)]
