"""The backup labels, and the secret with a repository's keys."""

import pytest

from swarm_agent.model.backup.backup_keys import read_keys
from swarm_agent.model.backup.backup_labels import read_plan
from swarm_agent.model.backup.backup_messages import Access

S3 = "s3:https://s3.example.com/bucket"
SFTP = "sftp://me@example.com:2222//srv/backups"
KEY = "-----BEGIN OPENSSH PRIVATE KEY-----\nc2VjcmV0\n-----END OPENSSH PRIVATE KEY-----\n"
HOST_KEY = "[example.com]:2222 ssh-ed25519 AAAAC3Nz\n"


def plan(**labels):
    given = {"repository": S3, "password": "p", "keys": "k", **labels}
    return read_plan({f"swarm.backup.{name}": text for name, text in given.items() if text is not None})


def test_a_service_without_the_labels_has_no_plan():
    assert read_plan({"swarm.volumes": "managed"}) is None


@pytest.mark.parametrize("place", [S3, "s3:http://10.0.0.5:8333/bucket/a/b", "s3:s3.amazonaws.com/bucket", SFTP])
def test_repositories_are_written_as_for_restic(place):
    assert plan(repository=f"{place}/").repository == place


def test_a_number_keeps_the_last_backups():
    assert plan(keep="7").keep == {"last": 7}
    assert plan(keep="3, daily=7,weekly=4").keep == {"last": 3, "daily": 7, "weekly": 4}


@pytest.mark.parametrize(
    ("labels", "error"),
    [
        ({"shedule": "@daily"}, r"swarm\.backup\.shedule .*not known"),
        ({"schedule": "daily"}, r"swarm\.backup\.schedule: 'daily'"),
        ({"keep": "0"}, r"swarm\.backup\.keep: '0'"),
        ({"keep": "daily=1,daily=2"}, r"swarm\.backup\.keep: 'daily=1,daily=2'"),
        ({"repository": None}, r"need .*swarm\.backup\.repository"),
        ({"password": None}, r"need .*swarm\.backup\.password"),
        ({"keys": None}, r"need .*swarm\.backup\.keys"),
        ({"repository": "/mnt/backups"}, r"swarm\.backup\.keys .*no effect"),
        ({"repository": "backups"}, r"swarm\.backup\.repository: .*absolute"),
        ({"repository": "/mnt/../etc"}, r"swarm\.backup\.repository: .*absolute"),
        ({"repository": "s3:https://s3.example.com"}, "BUCKET"),
        ({"repository": "sftp://me@-oOption/path"}, "USER@HOST"),
        ({"command": "dump", "max_pause": "1m"}, r"swarm\.backup\.max_pause .*swarm\.backup\.command"),
        ({"command": " "}, "empty"),
        ({"max_pause": "off"}, r"swarm\.backup\.max_pause: .*30s"),
        ({"volumes": "data"}, r"swarm\.backup\.volumes: 'data'"),
    ],
)
def test_bad_labels_are_refused(labels, error):
    with pytest.raises(ValueError, match=error):
        plan(**labels)


def test_a_password_in_the_repository_is_refused_and_not_shown():
    with pytest.raises(ValueError, match=r"swarm\.backup\.repository: .*passwords") as refusal:
        plan(repository="s3:https://me:hunter2@s3.example.com/bucket")
    assert "hunter2" not in str(refusal.value)


def test_keys_for_s3_are_read_like_an_env_file():
    keys = read_keys(S3, b"# ours\r\nexport AWS_ACCESS_KEY_ID=a\r\nAWS_SECRET_ACCESS_KEY='b=/+'\r\n")
    assert keys.variables == {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b=/+"}


def test_keys_for_sftp_are_a_private_key_and_the_host_keys():
    keys = read_keys(SFTP, f"{KEY}# example.com:2222 SSH-2.0\n{HOST_KEY}".encode())
    assert (keys.private_key, keys.known_hosts) == (KEY, HOST_KEY)


@pytest.mark.parametrize(
    ("place", "secret", "error"),
    [
        (S3, "AWS_ACCESS_KEY_ID=c2VjcmV0", "AWS_SECRET_ACCESS_KEY="),
        (S3, "c2VjcmV0", "NAME=VALUE"),
        (S3, "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\nRESTIC_PASSWORD=c2VjcmV0", "NAME=VALUE"),
        (SFTP, KEY, "ssh-keyscan"),
        (SFTP, HOST_KEY, "one private"),
    ],
)
def test_unusable_keys_are_refused_and_not_shown(place, secret, error):
    with pytest.raises(ValueError, match=error) as refusal:
        read_keys(place, secret.encode())
    assert "c2VjcmV0" not in str(refusal.value)


def test_an_order_shows_no_secret_in_a_log():
    assert "hunter2" not in repr(Access(S3, b"hunter2", b"hunter2"))
