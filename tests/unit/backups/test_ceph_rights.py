"""What off-site keys can destroy on real Ceph, where the bucket's policy limits them instead of the user's."""

import json
import re
import secrets

import pytest

from swarm_agent.backups.key_rights import probe_rights
from swarm_agent.backups.s3_bucket import S3Bucket
from swarm_agent.model.backup.backup_keys import read_keys
from swarm_agent.model.backup.backup_messages import Access
from tests.support import ceph
from tests.unit.backups import test_offsite_copy
from tests.unit.backups.test_offsite_rights import APPEND_ONLY, GUIDE, LIMITED, POLICY

pytestmark, site = test_offsite_copy.pytestmark, test_offsite_copy.site

(PRINCIPAL,) = re.findall('`"Principal": (.*?)`', GUIDE)
VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
DENY = {"Effect": "Deny", "Resource": ["arn:aws:s3:::backups", "arn:aws:s3:::backups/*"]}
HARMFUL = ["s3:DeleteObjectVersion", "s3:PutBucketVersioning", "s3:PutLifecycleConfiguration", "s3:PutBucketPolicy"]


def connect(address, keys):
    return S3Bucket(address, read_keys(address, keys.encode()))


@pytest.fixture(scope="module")
def make_bucket(tmp_path_factory):
    def make(user, statements):
        """Return the address of a new bucket with these statements about the user, and that user's keys."""
        name, principal = f"b{secrets.token_hex(4)}", json.loads(PRINCIPAL.replace("USER", user))
        address = f"s3:{server.url}/{name}/main"
        policy = json.dumps(POLICY | {"Statement": [it | {"Principal": principal} for it in statements]})
        owner = connect(address, keys["owner"])
        owner.send_request("PUT").require_success()
        for setting, body in {"versioning": VERSIONING, "policy": policy.replace("backups", name).encode()}.items():
            owner.send_request("PUT", query={setting: ""}, body=body).require_success()
        return address, keys[user]

    with ceph.on_loopback(tmp_path_factory.mktemp("ceph")) as server:
        keys = {user: server.add_user(user) for user in ("owner", "other")}
        yield make


@pytest.mark.parametrize(
    ("user", "statements", "is_protected"),
    [
        ("other", LIMITED, True),
        ("other", APPEND_ONLY, True),
        ("owner", LIMITED, False),
        ("owner", [DENY | {"Action": HARMFUL}], False),
        ("owner", [DENY | {"Action": [*HARMFUL, "s3:GetBucket*", "s3:PutBucket*"]}], False),
        ("other", [DENY | {"Effect": "Allow", "Action": "s3:*"}, DENY | {"Action": HARMFUL}], False),
    ],
)
def test_keys_are_called_protected_only_if_an_old_version_survives_them(make_bucket, user, statements, is_protected):
    address, keys = make_bucket(user, statements)
    rights, client = probe_rights(Access(f"{address}/_state", b"", keys.encode())), connect(address, keys)
    version = client.send_request("PUT", "file", body=b"backup").headers["x-amz-version-id"]
    client.send_request("PUT", query={"acl": ""}, headers={"x-amz-grant-full-control": f"id={user}"})
    client.send_request("DELETE", query={"policy": ""})
    assert client.send_request("DELETE", "file", {"versionId": version}).is_denied == is_protected
    assert rights.protection == ("protected" if is_protected else "unprotected"), rights
    assert rights.append_only == (statements is APPEND_ONLY)


@pytest.mark.usefixtures("no_grace")
async def test_copies_and_their_retention_work_with_the_policy_of_the_manual(site, bench, make_bucket):
    await site.back_up("one")
    assert "is protected" in await site.set(*make_bucket("other", LIMITED))
    await site.back_up("two")
    await site.copied()
    assert (test_offsite_copy.numbers(bench), site.problem()) == ([2], "")
