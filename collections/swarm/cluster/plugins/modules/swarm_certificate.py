#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Creates root certificates and the node certificates that they sign, as PEM files on the controller."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_certificate
short_description: Create a root certificate or a node certificate
description:
  - Creates a key and a certificate as PEM files in the cluster's format, ECDSA P-256. Run the module on the controller
    (C(delegate_to) localhost), because the key of your root certificate should stay there.
  - Pass a root certificate to M(swarm.cluster.swarm_cluster) to create a cluster or to rotate its root.
  - The cluster issues and renews the certificates of its hosts. Use V(node) for additional certificates, for programs
    that connect to managers on port 2377 or that take over from an external certificate authority (CA).
  - Existing files that match the options are kept. A certificate that no longer matches or expires soon is reissued
    with the same key.
  - A root certificate is never reissued, because its clients would then see a different root. To replace it, remove
    its files.
version_added: 0.2.0
extends_documentation_fragment:
  - swarm.cluster.attributes
options:
  kind:
    description:
      - Type of certificate to create.
    type: str
    choices: [root, node]
    default: root
  cert:
    description:
      - Path of the certificate file.
    type: path
    required: true
  key:
    description:
      - Path of the private key file. The file has mode 0600.
    type: path
    required: true
  root_cert:
    description:
      - Path of the root certificate. Used if O(kind=node).
    type: path
  root_key:
    description:
      - Path of the root certificate's private key. Used if O(kind=node).
    type: path
  common_name:
    description:
      - Common name of the certificate. For a root, the default is C(swarm-ca). For a node, use the node ID.
    type: str
  cluster_id:
    description:
      - Cluster ID, stored as the organization. Used if O(kind=node).
    type: str
  role:
    description:
      - Role that the certificate grants, stored as the organizational unit. Used if O(kind=node).
    type: str
    choices: [manager, worker]
    default: worker
  alt_names:
    description:
      - Additional names and addresses (subject alternative names). Used if O(kind=node).
    type: list
    elements: str
    default: []
  days:
    description:
      - Validity period in days. The default is 20 years for a root and 90 days for a node.
    type: int
  renew_days:
    description:
      - The certificate is renewed if it expires within this number of days. Used if O(kind=node).
    type: int
    default: 30
requirements:
  - cryptography
seealso:
  - module: swarm.cluster.swarm_cluster
"""

EXAMPLES = r"""
- name: Create a root certificate
  swarm.cluster.swarm_certificate:
    cert: "{{ playbook_dir }}/pki/root.pem"
    key: "{{ playbook_dir }}/pki/root.key"
  delegate_to: localhost
  run_once: true

- name: Create a node certificate signed by that root
  swarm.cluster.swarm_certificate:
    kind: node
    cert: "{{ playbook_dir }}/pki/monitor.pem"
    key: "{{ playbook_dir }}/pki/monitor.key"
    root_cert: "{{ playbook_dir }}/pki/root.pem"
    root_key: "{{ playbook_dir }}/pki/root.key"
    common_name: monitor
    cluster_id: 1n7m9p3r5t2v4x6z8b0d1f3h5
    alt_names: [monitor.example.org, 192.0.2.9]
  delegate_to: localhost
  run_once: true
"""

RETURN = r"""
not_after:
  description: Expiry time of the certificate. Empty in check mode if the certificate would be created.
  type: str
  returned: always
  sample: "2027-02-24T10:00:00+00:00"
digest:
  description: SHA-256 digest of the certificate. Empty in check mode if the certificate would be created.
  type: str
  returned: always
  sample: 5f1c…
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [created root.key, created root.pem]
"""

import datetime
import ipaddress
import os
import traceback

from ansible.module_utils.basic import missing_required_lib
from ansible_collections.swarm.cluster.plugins.module_utils.files import write_atomically
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule

try:
    from cryptography import x509
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

    IMPORT_ERROR = None
except ImportError:
    IMPORT_ERROR = traceback.format_exc()

UNITS = {"manager": "swarm-manager", "worker": "swarm-worker"}
DAYS = {"root": 20 * 365, "node": 90}
BACKDATE = datetime.timedelta(hours=1)  # other hosts' clocks may lag


def read_key(path):
    """The key in a file, None when there is no file. Raises ValueError."""
    try:
        with open(path, "rb") as file:
            return serialization.load_pem_private_key(file.read(), None)
    except FileNotFoundError:
        return None
    except (ValueError, TypeError) as error:
        raise ValueError(f"{path} contains no PEM key without a passphrase: {error}") from None


def read_cert(path):
    """The certificate in a file, None when there is no file. Raises ValueError."""
    try:
        with open(path, "rb") as file:
            return x509.load_pem_x509_certificate(file.read())
    except FileNotFoundError:
        return None
    except ValueError as error:
        raise ValueError(f"{path} contains no PEM certificate: {error}") from None


def key_usage(signs):
    """Build the KeyUsage extension. `signs` is true for a CA."""
    flags = dict.fromkeys(
        (
            "content_commitment",
            "data_encipherment",
            "key_agreement",
            "encipher_only",
            "decipher_only",
        ),
        False,
    )
    return x509.KeyUsage(
        digital_signature=True, key_encipherment=not signs, key_cert_sign=signs, crl_sign=signs, **flags
    )


def alternative(name):
    """Convert a DNS name or IP address to a subject alternative name."""
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def subject(params):
    """Build the certificate's subject."""
    if params["kind"] == "root":
        return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, params["common_name"] or "swarm-ca")])
    return x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, params["cluster_id"]),
            x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, UNITS[params["role"]]),
            x509.NameAttribute(NameOID.COMMON_NAME, params["common_name"]),
        ]
    )


def names(params):
    """Return the subject alternative names in certificate order."""
    return [alternative(name) for name in (params["common_name"], UNITS[params["role"]], *params["alt_names"])]


def reissue_reason(params, cert, key, root, now):
    """Return why the certificate must be issued again, or "" if it is still good."""
    if cert is None:
        return "it does not exist"
    public = (serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    if key is None or cert.public_key().public_bytes(*public) != key.public_key().public_bytes(*public):
        return "it does not match the key"
    if params["kind"] == "root":
        return ""
    if cert.subject != subject(params):
        return "its subject differs"
    found = cert.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    if list(found) != names(params):
        return "its names differ"
    try:
        cert.verify_directly_issued_by(root)
    except (ValueError, TypeError, InvalidSignature):
        return "it is not signed by the root"
    if cert.not_valid_after_utc < now + datetime.timedelta(days=params["renew_days"]):
        return f"it expires on {cert.not_valid_after_utc:%Y-%m-%d}"
    return ""


def make(params, key, root, root_key, now):
    """Build and sign the certificate. It is self-signed if `root` is None."""
    days = params["days"] or DAYS[params["kind"]]
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject(params))
        .issuer_name(root.subject if root else subject(params))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - BACKDATE)
        .not_valid_after(now + datetime.timedelta(days=days))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )
    if root is None:
        builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=1), critical=True)
        return builder.add_extension(key_usage(signs=True), critical=True).sign(key, hashes.SHA256())
    purposes = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
    authority = x509.AuthorityKeyIdentifier.from_issuer_public_key(root.public_key())
    return (
        builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(key_usage(signs=False), critical=True)
        .add_extension(purposes, critical=False)
        .add_extension(authority, critical=False)
        .add_extension(x509.SubjectAlternativeName(names(params)), critical=False)
        .sign(root_key, hashes.SHA256())
    )


def declare(module, now):
    """Create the key and certificate as needed, and return the module's result. Raises ValueError."""
    params, actions, before, after = module.params, [], {}, {}
    key, cert, root, root_key = read_key(params["key"]), read_cert(params["cert"]), None, None
    if params["kind"] == "node":
        root, root_key = read_cert(params["root_cert"]), read_key(params["root_key"])
        if (root is None or root_key is None) and not module.check_mode:
            raise ValueError(f"there is no root certificate: {params['root_cert']} and {params['root_key']} must exist")
    elif cert is not None and key is None:
        raise ValueError(
            f"{params['cert']} exists, but its key {params['key']} is missing. Restore the key, or remove the "
            f"certificate to create a new root."
        )
    if key is None:
        actions.append(f"created {os.path.basename(params['key'])}")
        key = ec.generate_private_key(ec.SECP256R1())
        pem = key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        if not module.check_mode:
            write_atomically(params["key"], pem, 0o600)
    reason = reissue_reason(params, cert, key, root, now)
    if reason and params["kind"] == "root" and cert is not None:
        raise ValueError(
            f"{params['cert']}: {reason}. Restore the right key, or remove both files to create a new root."
        )
    if reason:
        actions.append(f"created {os.path.basename(params['cert'])}: {reason}")
        before["certificate"] = cert.subject.rfc4514_string() if cert else None
        after["certificate"] = subject(params).rfc4514_string()
        if not module.check_mode:
            cert = make(params, key, root, root_key, now)
            write_atomically(params["cert"], cert.public_bytes(serialization.Encoding.PEM), 0o644)
    return {
        "changed": bool(actions),
        "actions": actions,
        "not_after": cert.not_valid_after_utc.isoformat() if cert else "",
        "digest": cert.fingerprint(hashes.SHA256()).hex() if cert else "",
        "diff": {"before": before, "after": after},
    }


def main():
    module = SwarmModule(
        argument_spec={
            "kind": {"type": "str", "choices": ["root", "node"], "default": "root"},
            "cert": {"type": "path", "required": True},
            "key": {"type": "path", "required": True, "no_log": False},
            "root_cert": {"type": "path"},
            "root_key": {"type": "path", "no_log": False},
            "common_name": {"type": "str"},
            "cluster_id": {"type": "str"},
            "role": {"type": "str", "choices": ["manager", "worker"], "default": "worker"},
            "alt_names": {"type": "list", "elements": "str", "default": []},
            "days": {"type": "int"},
            "renew_days": {"type": "int", "default": 30},
        },
        required_if=[("kind", "node", ("root_cert", "root_key", "common_name", "cluster_id"))],
    )
    if IMPORT_ERROR:
        module.fail_json(msg=missing_required_lib("cryptography"), exception=IMPORT_ERROR)
    try:
        result = declare(module, datetime.datetime.now(datetime.UTC))
    except (ValueError, OSError) as error:
        module.fail_json(msg=str(error))
    module.exit_json(**result)


if __name__ == "__main__":
    main()
