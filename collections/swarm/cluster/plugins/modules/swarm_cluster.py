#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Creates, joins or leaves a cluster, and manages its settings."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_cluster
short_description: Create, join or leave a cluster, and change its settings
description:
  - V(present) creates a cluster if the host is not in one. If the host is a manager, it applies the settings.
  - V(joined) joins a cluster with a token; V(left) leaves it.
  - With V(joined), a clone of another host drops the copied identity and joins as a new node. A member that reaches no
    manager gets O(remote_addrs) and keeps its identity. So does a member whose certificate has expired; it needs
    O(join_token).
  - Omitted settings are not changed.
version_added: 0.1.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
  - swarm.cluster.connection.cluster_id
options:
  state:
    description:
      - Desired cluster membership of the host.
    type: str
    choices: [present, joined, left]
    default: present
  advertise_addr:
    description:
      - Address or interface that other nodes use to reach this node. It can include a port.
    type: str
  listen_addr:
    description:
      - Address and port that managers listen on.
    type: str
    default: 0.0.0.0:2377
  data_path_addr:
    description:
      - Address or interface for traffic between containers, if it differs from O(advertise_addr).
    type: str
  data_path_port:
    description:
      - UDP port for traffic between containers. Only used for a new cluster.
    type: int
  default_addr_pool:
    description:
      - Address pools for the subnets of overlay networks. Only used for a new cluster.
    type: list
    elements: str
  subnet_size:
    description:
      - Prefix length of the subnets allocated from O(default_addr_pool). Only used for a new cluster.
    type: int
  availability:
    description:
      - Initial availability of the node. Use M(swarm.cluster.swarm_node) to change it later.
    type: str
    choices: [active, pause, drain]
  join_token:
    description:
      - Token used to join the cluster. Required if O(state=joined).
    type: str
  published_ports:
    description:
      - With O(state=joined), the entry for the token's role in C(published_ports) of
        M(swarm.cluster.swarm_join_token_info). The host then does not join while it uses one of these ports.
    type: str
    version_added: 0.10.0
  allow:
    description:
      - With O(state=joined), the ports whose clients a published port may take from a program of this host, such as
        V(port:8080) or V(port:53/udp). The port of the present ssh login cannot be allowed.
    type: list
    elements: str
    default: []
    version_added: 0.10.0
  reconnect:
    description:
      - With O(state=joined), also give O(remote_addrs) to an active member that knows none of them, and wait until it
        has connected. Workers need this after a restore on another host.
      - The addresses must be those that M(swarm.cluster.swarm_join_token_info) returns.
    type: bool
    default: false
    version_added: 0.6.0
  remote_addrs:
    description:
      - Manager addresses in the form V(HOST:PORT). They are tried in order. Required if O(state=joined).
    type: list
    elements: str
  force:
    description:
      - With O(state=left), leave even if the host is a manager. If the last manager leaves, the cluster is destroyed.
    type: bool
    default: false
  signing_ca_cert:
    description:
      - Your own root certificate (PEM), for a new cluster or as the new root for O(rotate_root). You can create one
        with M(swarm.cluster.swarm_certificate).
    type: str
  signing_ca_key:
    description:
      - Private key (PEM) of O(signing_ca_cert). If omitted, an external certificate authority (CA) must sign
        certificates.
    type: str
  rotate_root:
    description:
      - Whether to replace the cluster's root certificate. The module waits until all nodes have certificates signed by
        the new root.
      - Nothing changes if O(signing_ca_cert) is already the root. Without that option, every run generates a new root.
    type: bool
    default: false
  external_cas:
    description:
      - External CAs that sign the cluster's certificates. Replaces the existing list.
    type: list
    elements: dict
    suboptions:
      url:
        description:
          - URL of the CA.
        type: str
        required: true
      protocol:
        description:
          - Protocol of the CA.
        type: str
        choices: [cfssl]
        default: cfssl
      ca_cert:
        description:
          - Root certificate (PEM) that the CA signs with. The default is the cluster's current root.
        type: str
      options:
        description:
          - Additional protocol options.
        type: dict
  election_tick:
    description:
      - Number of ticks without a leader heartbeat before the managers elect a new leader.
    type: int
  heartbeat_tick:
    description:
      - Number of ticks between leader heartbeats. Values below 3 are treated as 3.
    type: int
  log_driver:
    description:
      - Default log driver for tasks that do not specify one.
    type: str
  log_options:
    description:
      - Options for the default log driver.
    type: dict
  task_history_limit:
    description:
      - Number of finished tasks to keep for each slot of a service.
    type: int
  snapshot_interval:
    description:
      - Number of log entries between snapshots.
    type: int
  keep_old_snapshots:
    description:
      - Number of snapshots to keep in addition to the latest one.
    type: int
  log_entries_for_slow_followers:
    description:
      - Number of log entries to keep for slow followers after a snapshot.
    type: int
  heartbeat:
    description:
      - Interval between node heartbeats, as a duration such as V(5s).
    type: str
  cert_expiry:
    description:
      - Validity period of node certificates, as a duration such as V(90d) or V(2160h).
    type: str
  autolock:
    description:
      - Whether managers require an unlock key after a restart.
    type: bool
  unlock_key:
    description:
      - Key used to unlock a locked manager.
    type: str
  labels:
    description:
      - Cluster labels. Replaces the existing labels, except for settings that you do not list (C(swarm.limits.NAME),
        C(swarm.http.NAME), C(swarm.volumes), C(swarm.encryption)). C(swarmctl limits NAME default) removes a limit.
    type: dict
  acme_directory:
    description:
      - URL of the ACME directory that signs the routers' certificates. Empty means Let's Encrypt.
    type: str
    version_added: 0.5.0
  acme_ca:
    description:
      - Root certificates (PEM) that verify the server of O(acme_directory). Empty means the public roots.
    type: str
    version_added: 0.5.0
  acme_contact:
    description:
      - Mail addresses for the ACME account.
    type: list
    elements: str
    version_added: 0.5.0
  acme_eab_id:
    description:
      - Key ID for a CA that requires external account binding. Empty means none.
    type: str
    version_added: 0.5.0
  acme_eab_key:
    description:
      - The key of O(acme_eab_id), in base64url. It is stored as the secret C(acme_eab_key_vN). Empty means none.
    type: str
    version_added: 0.5.0
  acme_dns_provider:
    description:
      - The DNS provider for DNS-01, by its name in dns-lexicon, such as V(cloudflare), or V(ddns) for RFC 2136. With
        it, wildcards get certificates from the CA. It needs O(acme_dns_options). Empty means none.
    type: str
    version_added: 0.6.0
  acme_dns_options:
    description:
      - The options of O(acme_dns_provider), such as C(auth_token). They are stored as the secret
        C(acme_dns_options_vN). Empty means none.
    type: dict
    version_added: 0.6.0
  acme_dns_domains:
    description:
      - Domains whose names all use DNS-01, for hosts that the CA cannot reach. Wildcards always use it.
    type: list
    elements: str
    version_added: 0.6.0
  acme_dns_resolvers:
    description:
      - Addresses of resolvers that see the zones as the CA does. Empty means the leader's own resolvers.
    type: list
    elements: str
    version_added: 0.6.0
  acme_dns_wait:
    description:
      - The longest wait for a record to reach the zone's servers, such as V(20m). Empty means 5 minutes.
    type: str
    version_added: 0.6.0
  check_names:
    description:
      - Whether the leader checks that a name reaches the routers before it orders the name's first certificate. The
        check is on in a new cluster. Turn it off if the leader cannot reach the cluster's public addresses.
    type: bool
    version_added: 0.5.0
  local_ca:
    description:
      - Whether the local CA signs names in reserved domains such as C(.test) and C(.internal), as in a new cluster.
        Otherwise O(acme_directory) signs them too.
    type: bool
    version_added: 0.5.0
  trusted_proxies:
    description:
      - Addresses or networks of load balancers in front of the routers. Their C(X-Forwarded-For) headers are kept.
    type: list
    elements: str
    version_added: 0.5.0
  proxy_protocol:
    description:
      - Whether the O(trusted_proxies) forward TCP connections and send the client's address with the PROXY protocol.
    type: bool
    version_added: 0.5.0
  access_log:
    description:
      - Whether the routers log each request to the journal of C(swarm-router.service).
    type: bool
    version_added: 0.5.0
  notify:
    description:
      - The Apprise URLs that are notified of problems, and optionally C(heartbeat=URL). They are
        stored as the secret C(notify_vN). Empty means none.
    type: list
    elements: str
    version_added: 0.6.0
  notify_after:
    description:
      - How long a problem must last before it is sent, and how long it must be gone to count as resolved. Empty means
        C(2m).
    type: str
    version_added: 0.6.0
  notify_name:
    description:
      - The cluster's name in the title of each notification. Empty means C(swarm).
    type: str
    version_added: 0.6.0
  encryption:
    description:
      - Whether WireGuard encrypts all traffic between the hosts, which is that of overlay networks, published ports
        and routers. It needs 4790/udp between the hosts, and on each host WireGuard in the kernel or wireguard-go.
      - A change restarts no task. The module waits until each host that is not down has confirmed it.
      - V(false) needs 4789/udp between the hosts. If they get no answer there, their traffic stops, and the module
        fails. The setting is not rolled back.
      - If omitted, the cluster is encrypted as soon as a host has a public address, unless you have turned encryption
        off.
    type: bool
    version_added: 0.7.0
  host_addresses:
    description:
      - The data path addresses of the hosts that are to be members. If one is new, and any host is public, the module
        turns O(encryption) on before that host joins.
    type: list
    elements: str
    default: []
    version_added: 0.7.0
  managed_volumes:
    description:
      - Whether services get the label C(swarm.volumes=managed) if they have one replica or a volume for each slot.
        A cluster without this setting gives them the label.
    type: bool
    version_added: 0.5.0
  keep_moved_volumes:
    description:
      - How long the source of a move keeps its copy of the volume, such as V(48h). Empty means seven days.
    type: str
    version_added: 0.5.0
  wait_timeout:
    description:
      - Seconds to wait for the host to enter or leave the cluster, and for a root rotation or a change of
        O(encryption) to complete.
    type: int
    default: 60
seealso:
  - module: swarm.cluster.swarm_node
  - module: swarm.cluster.swarm_join_token_info
"""

EXAMPLES = r"""
- name: Create a cluster
  swarm.cluster.swarm_cluster:
    advertise_addr: 10.77.0.11
    task_history_limit: 5

- name: Configure HTTPS
  swarm.cluster.swarm_cluster:
    acme_contact: [ops@example.com]
    trusted_proxies: [10.77.0.0/28]

- name: Encrypt all traffic between the hosts
  swarm.cluster.swarm_cluster:
    encryption: true

- name: Join the cluster
  swarm.cluster.swarm_cluster:
    state: joined
    join_token: "{{ token.worker }}"
    published_ports: "{{ token.published_ports.worker }}"
    remote_addrs: "{{ token.remote_addrs }}"

- name: Rotate the root certificate
  swarm.cluster.swarm_cluster:
    rotate_root: true
    wait_timeout: 600

- name: Leave the cluster
  swarm.cluster.swarm_cluster:
    state: left
"""

RETURN = r"""
node_id:
  description: Node ID of the host. Empty if the host is not in a cluster.
  type: str
  returned: always
  sample: 8q2s1c4k0w8m3v7t5x9z2b4n6
cluster_id:
  description: Cluster ID. Empty if the host is not a manager.
  type: str
  returned: always
  sample: 1n7m9p3r5t2v4x6z8b0d1f3h5
local_state:
  description: State of the host after the module has run.
  type: str
  returned: always
  sample: active
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [created a cluster at 10.77.0.11]
"""


from functools import partial

from ansible_collections.swarm.cluster.plugins.module_utils import label_settings
from ansible_collections.swarm.cluster.plugins.module_utils.declare import run_and_exit
from ansible_collections.swarm.cluster.plugins.module_utils.local_node import MEMBERSHIP_SPEC, LocalNode
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import CONNECTION_SPEC
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.polling import poll
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.operations import encryption
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.blobs import Blobs, Wanted
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.patch import Option, plan, read
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.service_values import without_empty
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.label_rules import Place
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.remedies import Action
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.rules.values import (
    SECOND,
    duration,
    format_duration,
    texts,
)
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule

NOTICE = 25  # seconds until a host has told the managers of a newly installed wireguard-go


def external_cas(wanted):
    """Convert external certificate authorities to the API format."""
    return [
        without_empty(
            {
                "Protocol": entry["protocol"],
                "URL": entry["url"],
                "CACert": entry["ca_cert"],
                "Options": texts(entry["options"]),
            }
        )
        for entry in wanted
    ]


def same_cas(found):
    """Normalize certificate authorities for comparison."""
    return sorted(
        (without_empty(dict(entry, Protocol=entry.get("Protocol", "").lower())) for entry in found or []), key=repr
    )


def with_limits(params, spec):
    """Add the cluster's limits and other settings to the declared labels. `swarmctl` stores them as labels."""
    if params["labels"] is None:
        return params
    limits = {key: text for key, text in (spec.get("Labels") or {}).items() if label_settings.is_setting(key)}
    return {**params, "labels": {**limits, **params["labels"]}}


SETTINGS = (
    Option("task_history_limit", "Orchestration.TaskHistoryRetentionLimit", default=5),
    Option("snapshot_interval", "Raft.SnapshotInterval", default=10000),
    Option("keep_old_snapshots", "Raft.KeepOldSnapshots", default=0),
    Option("log_entries_for_slow_followers", "Raft.LogEntriesForSlowFollowers", default=500),
    Option("heartbeat", "Dispatcher.HeartbeatPeriod", duration, 5 * SECOND, show=format_duration),
    Option("cert_expiry", "CAConfig.NodeCertExpiry", duration, 90 * 86400 * SECOND, show=format_duration),
    Option("external_cas", "CAConfig.ExternalCAs", external_cas, [], same_cas, lambda v: [e.get("URL") for e in v]),
    Option("election_tick", "Raft.ElectionTick", default=10),
    Option("heartbeat_tick", "Raft.HeartbeatTick", default=1),
    Option("log_driver", "TaskDefaults.LogDriver.Name", default=""),
    Option("log_options", "TaskDefaults.LogDriver.Options", texts, {}),
    Option("autolock", "EncryptionConfig.AutoLockManagers", default=False),
    Option("labels", "Labels", texts, {}),
)


class Cluster(LocalNode):
    """The host's cluster, with one method per state."""

    def present(self):
        """Create a cluster, or update the settings of the existing one."""
        swarm = self.swarm()
        if self.state(swarm) == "locked" and self.params["unlock_key"]:
            self.membership("unlocked the manager", "active", "locked")
            if self.check:
                return
            self.client.post("/swarm/unlock", {"UnlockKey": self.params["unlock_key"]})
        swarm = self.wait_while_pending()
        if self.state(swarm) == "inactive":
            self._create()
            return
        self.check_cluster(swarm)
        if not swarm.get("ControlAvailable"):
            raise ClientError(
                "this host is a worker of a cluster and cannot manage one: promote it on a manager "
                "(swarm_node, role manager), or leave the cluster first"
            )
        self._warn_about_fixed_settings(swarm.get("Cluster") or {})
        self._choose_encryption()
        self._prepare_encryption()
        self._update(rotate=self.params["rotate_root"])
        self._confirm_encryption()
        if self.params["rotate_root"] and not self.check:
            self._wait_for_root()

    def joined(self):
        """Join a cluster."""
        self.join(self.params["join_token"], self.params["published_ports"])

    def left(self):
        """Leave the cluster."""
        self.leave(self.params["force"])

    def result(self):
        """Return the host's node id, cluster id and state."""
        swarm = self.swarm()
        return {
            "node_id": swarm.get("NodeID") or "",
            "cluster_id": (swarm.get("Cluster") or {}).get("ID", ""),
            "local_state": self.state(swarm),
        }

    def _create(self):
        spec = plan(SETTINGS, self.params, {}).wanted
        encrypts = encryption.choose_initial_setting(self.params["encryption"], self.params["host_addresses"])
        if encrypts is not None:  # in the first request, so that no packet leaves in clear text
            setting = label_settings.SETTINGS["encryption"]
            spec["Labels"] = {setting.label: setting.text(encrypts), **(spec.get("Labels") or {})}
            encrypts = spec["Labels"][setting.label] == "on"
        kind = "an encrypted cluster" if encrypts else "a cluster"
        self.membership(f"created {kind} at {self.params['advertise_addr'] or 'its only address'}", "active manager")
        if self.check:
            return
        self.client.post("/swarm/init", self._init_request(spec))
        self.wait_for("active")
        if any(self.params[name] is not None for name in (*label_settings.SETTINGS, *label_settings.SECRETS)):
            self._update(rotate=False)
        self._confirm_encryption()

    def _choose_encryption(self):
        """Turn an omitted option on if the hosts that are about to join need encryption."""
        addresses, label = self.params["host_addresses"], label_settings.SETTINGS["encryption"].label
        if self.params["encryption"] is not None or label in (self.params["labels"] or {}) or not addresses:
            return
        if encryption.is_join_exposed(encryption.read_report(self.client), addresses):
            self.params["encryption"] = True

    def _prepare_encryption(self):
        """Fail before any change if encryption is wanted and a host cannot encrypt."""
        if not self.params["encryption"]:
            return
        refusal = encryption.read_report(self.client)["Refusal"]
        if refusal and self.check:  # the same play may install what is missing
            self.warnings.append(refusal)
        elif refusal:
            for _waited in poll(min(NOTICE, self.wait_timeout)):
                if not (refusal := self.client.get(encryption.PATH)["Refusal"]):
                    return
            raise ClientError(f"{refusal}. To accept clear text, also over the internet, {Action.DECLINE_ENCRYPTION()}")

    def _confirm_encryption(self):
        """Wait until the hosts do what the option says."""
        chosen = self.params["encryption"]
        if chosen is None and not self.params["host_addresses"]:
            return
        report = encryption.read_report(self.client)
        if chosen is None or self.check or report["Settled"]:
            self.warnings += report["Problems"]
            return
        setting = "on" if chosen else "off"
        report = encryption.await_setting(self.client, setting, self.wait_timeout)
        if obstacles := encryption.find_obstacles(report, setting):
            way_back = ", or turn encryption on again" if report["Blocked"] else ""
            raise ClientError(
                f"encryption is not {setting} for all hosts after {self.wait_timeout} s: {obstacles}{way_back}"
            )

    def _update(self, rotate):
        blobs = Blobs(self, "secret")
        secrets = {
            name: text and self.retry(partial(blobs.present, Wanted(name, text.encode(), versioned=True)))
            for name, text in label_settings.secret_texts(self.params).items()
        }
        self.retry(lambda: self._keep(rotate, secrets))
        for name in filter(secrets.get, secrets):
            self.retry(partial(blobs.prune, name, keep=0))

    def _keep(self, rotate, secrets):
        """Make one attempt to update the settings and the root certificate."""
        cluster = self.client.get("/swarm")
        settings = plan(SETTINGS, with_limits(self.params, cluster["Spec"]), cluster["Spec"])
        if label_settings.apply(settings, self.params, secrets) and not self.check:
            self.wait_for_level()
        if settings.changed:
            self.note(f"set {', '.join(sorted(settings.after))}", settings.before, settings.after)
        rotates = rotate and not self._has_root(cluster)
        if rotates:
            self.note("rotated the root certificate", {"root": "the current one"}, {"root": "a new one"})
            ca = settings.wanted.setdefault("CAConfig", {})
            if self.params["signing_ca_cert"]:
                ca.update(
                    SigningCACert=self.params["signing_ca_cert"], SigningCAKey=self.params["signing_ca_key"] or ""
                )
            else:
                ca["ForceRotate"] = ca.get("ForceRotate", 0) + 1
        if (settings.changed or rotates) and not self.check:
            self.client.post("/swarm/update", settings.wanted, version=cluster["Version"]["Index"])

    def _warn_about_fixed_settings(self, cluster):
        """Warn about options that differ from the cluster but apply only to a new one."""
        for name, field in (("data_path_port", "DataPathPort"), ("default_addr_pool", "DefaultAddrPool")):
            if self.params[name] and self.params[name] != cluster.get(field, self.params[name]):
                self.warnings.append(f"{name} has no effect on an existing cluster, which keeps {cluster.get(field)}")

    def _has_root(self, cluster):
        """Whether the cluster's trust root is already `signing_ca_cert`. False if that option is unset."""
        wanted = (self.params["signing_ca_cert"] or "").strip()
        return bool(wanted) and wanted == (read(cluster, "TLSInfo.TrustRoot") or "").strip()

    def _wait_for_root(self):
        def ask():
            cluster = self.client.get("/swarm")
            if not cluster.get("RootRotationInProgress"):
                return True, ""
            key = read(cluster, "TLSInfo.CertIssuerPublicKey")
            old = [
                read(node, "Description.Hostname") or node["ID"]
                for node in self.client.get("/nodes")
                if read(node, "Description.TLSInfo.CertIssuerPublicKey") != key
            ]
            return False, f"nodes without a certificate signed by the new root: {', '.join(old) or 'none'}"

        self.wait_until(ask, "the root certificate is not rotated")

    def _init_request(self, spec):
        if self.params["signing_ca_cert"]:
            spec.setdefault("CAConfig", {}).update(
                SigningCACert=self.params["signing_ca_cert"], SigningCAKey=self.params["signing_ca_key"] or ""
            )
        return {
            **self.addresses(),
            "DataPathPort": self.params["data_path_port"] or 0,
            "DefaultAddrPool": self.params["default_addr_pool"] or [],
            "SubnetSize": self.params["subnet_size"] or 24,
            "ForceNewCluster": False,
            "Spec": spec,
        }


def main():
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            **MEMBERSHIP_SPEC,
            "state": {"type": "str", "choices": ["present", "joined", "left"], "default": "present"},
            "data_path_port": {"type": "int"},
            "default_addr_pool": {"type": "list", "elements": "str"},
            "subnet_size": {"type": "int"},
            "availability": {"type": "str", "choices": ["active", "pause", "drain"]},
            "join_token": {"type": "str", "no_log": True},
            "published_ports": {"type": "str"},
            "reconnect": {"type": "bool", "default": False},
            "force": {"type": "bool", "default": False},
            "signing_ca_cert": {"type": "str"},
            "signing_ca_key": {"type": "str", "no_log": True},
            "task_history_limit": {"type": "int"},
            "snapshot_interval": {"type": "int"},
            "keep_old_snapshots": {"type": "int"},
            "log_entries_for_slow_followers": {"type": "int"},
            "heartbeat": {"type": "str"},
            "cert_expiry": {"type": "str"},
            "external_cas": {
                "type": "list",
                "elements": "dict",
                "options": {
                    "url": {"type": "str", "required": True},
                    "protocol": {"type": "str", "choices": ["cfssl"], "default": "cfssl"},
                    "ca_cert": {"type": "str"},
                    "options": {"type": "dict"},
                },
            },
            "rotate_root": {"type": "bool", "default": False},
            "election_tick": {"type": "int"},
            "heartbeat_tick": {"type": "int"},
            "log_driver": {"type": "str"},
            "log_options": {"type": "dict"},
            "autolock": {"type": "bool"},
            "unlock_key": {"type": "str", "no_log": True},
            "labels": {"type": "dict"},
            "host_addresses": {"type": "list", "elements": "str", "default": []},
            **label_settings.SPEC,
            "acme_eab_key": {"type": "str", "no_log": True},
            "acme_dns_options": {"type": "dict", "no_log": True},
            "notify": {"type": "list", "elements": "str", "no_log": True},
            "wait_timeout": {"type": "int", "default": 60},
        },
        required_by={"signing_ca_key": "signing_ca_cert"},
    )
    cluster = Cluster(module)
    cluster.warn_about_labels(Place.CLUSTER)
    run_and_exit(module, cluster, getattr(cluster, module.params["state"]))


if __name__ == "__main__":
    main()
