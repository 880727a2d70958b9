"""Finds out what the keys of an off-site repository can destroy, by trying it on test files. Blocking.

Keys that may write may also overwrite. So a copy is protected only if the server keeps old versions, and denies the
keys each way to remove those. Whatever the server does not clearly deny counts as allowed.

The test files lie among restic's own, where the same rules of a policy apply. restic ignores their names.
"""

from __future__ import annotations

import tempfile
from http import HTTPStatus
from xml.etree import ElementTree

from swarm_agent.model.backup.backup_keys import Keys, read_keys
from swarm_agent.model.backup.backup_messages import Access
from swarm_agent.model.backup.offsite import KeyRights, Protection

from .repository_names import run_sftp
from .s3_bucket import REQUEST_ERRORS, S3Bucket

_LOCK, _BACKUP = "locks/rights-test", "snapshots/rights-test"
_CONTENT = b"swarm offsite set tests the rights of its keys with this text.\n"
"""It is neither XML nor JSON, so a server cannot take it as a bucket's setting."""

_SETTINGS = {"versioning": "versioning", "lifecycle": "lifecycle rules", "policy": "policy"}
_NO_VERSION = "null"

_UNUSABLE = KeyRights(
    protection=Protection.UNUSABLE,
    summary="the keys may not delete restic's lock files, so every copy after the first would fail",
)


def probe_rights(access: Access) -> KeyRights:
    """Return what the keys can do in this repository. After a failure, the rights are untested."""
    try:
        keys = read_keys(access.repository, access.keys)
        if access.repository.startswith("sftp:"):
            return _probe_sftp(access.repository, keys)
        return _probe_s3(S3Bucket(access.repository, keys))
    except REQUEST_ERRORS as error:
        return KeyRights(summary="".join(filter(str.isprintable, str(error)[:300])))


def _probe_sftp(place: str, keys: Keys) -> KeyRights:
    with tempfile.NamedTemporaryFile() as empty:
        # With "-", the batch goes on after a failure.
        output = run_sftp(place, keys, f'put "{empty.name}" {_LOCK}\n-rm {_LOCK}\nls -1 locks\n')
    if _LOCK in output.splitlines():
        return _UNUSABLE
    summary = "the key can delete files, so only snapshots on the SFTP server can keep the backups"
    return KeyRights(protection=Protection.UNPROTECTED, summary=summary)


def _probe_s3(bucket: S3Bucket) -> KeyRights:
    _write_file(bucket, _LOCK)
    if not _try_deletion(bucket, _LOCK):
        return _UNUSABLE
    version = _write_file(bucket, _BACKUP)
    is_append_only = not _try_deletion(bucket, _BACKUP)
    if version == _NO_VERSION:
        harm = "overwrite" if is_append_only else "delete"
        gap = f"the bucket has no versioning, so the keys can {harm} all backups permanently"
    else:
        gap = _find_way_past_versioning(bucket, version)
    if gap:
        return KeyRights(protection=Protection.UNPROTECTED, append_only=is_append_only, summary=gap)
    summary = f"the keys cannot remove old versions of files; {_describe_expiry(bucket)}"
    return KeyRights(protection=Protection.PROTECTED, append_only=is_append_only, summary=summary)


def _write_file(bucket: S3Bucket, file: str) -> str:
    """Write a test file, and return the id of its version."""
    answer = bucket.send_request("PUT", file, body=_CONTENT).require_success()
    return answer.headers.get("x-amz-version-id") or _NO_VERSION


def _try_deletion(bucket: S3Bucket, file: str) -> bool:
    answer = bucket.send_request("DELETE", file)
    return not answer.is_denied and answer.require_success().is_success


def _find_way_past_versioning(bucket: S3Bucket, version: str) -> str:
    """Return how the keys can destroy old versions, or ""."""
    deletion = bucket.send_request("DELETE", _BACKUP, {"versionId": version})
    if deletion.is_success:
        return "the keys can delete old versions too, so they can destroy all backups permanently"
    # No object lock holds a version that does not exist, so only the keys' rights can deny this.
    if not deletion.is_denied or not bucket.send_request("DELETE", _BACKUP, {"versionId": _NO_VERSION}).is_denied:
        return (
            "the server does not forbid the keys to delete old versions; an object lock protects only recent files, "
            "and each backup needs older ones too"
        )
    bucket.send_request("DELETE", _BACKUP, headers={"x-minio-force-delete": "true"})
    if bucket.send_request("GET", _BACKUP, {"versionId": version}).status == HTTPStatus.NOT_FOUND:
        return "the keys can remove old versions with MinIO's forced deletion, because the bucket has no object lock"
    for name, words in _SETTINGS.items():
        if not bucket.send_request("PUT", query={name: ""}, body=_CONTENT).is_denied:
            return f"the server does not forbid the keys to change the bucket's {words}, on which old versions depend"
    if _may_delete_policy(bucket):
        return (
            "the keys may be able to delete the bucket's policy, and then old versions; "
            "use keys of a user who does not own the bucket, and allow only what backups need"
        )
    return ""


def _may_delete_policy(bucket: S3Bucket) -> bool:
    """Return whether the keys have wide rights that only the bucket's policy may limit. To try it would do the harm."""
    policy = bucket.send_request("GET", query={"policy": ""})
    return policy.status != HTTPStatus.NOT_FOUND and (not policy.is_denied or bucket.may_be_owned())


def _describe_expiry(bucket: S3Bucket) -> str:
    """Return how long the bucket keeps old versions. The shortest rule counts, whichever files it selects."""
    answer = bucket.send_request("GET", query={"lifecycle": ""})
    if not answer.is_success and answer.status != HTTPStatus.NOT_FOUND:
        return "they cannot read how long the bucket keeps old versions"
    path = "{*}Rule[{*}Status='Enabled']/{*}NoncurrentVersionExpiration/{*}NoncurrentDays"
    limits = ElementTree.fromstring(answer.body).findall(path) if answer.is_success else []
    if not limits:
        return "no lifecycle rule expires old versions, so the bucket only grows"
    days = min(int(limit.text or "") for limit in limits)
    return f"a lifecycle rule expires old versions after {days} day{'' if days == 1 else 's'}"
