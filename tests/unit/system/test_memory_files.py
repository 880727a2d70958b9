import errno
import os
import stat
from pathlib import Path

import pytest

from swarm_client.memory_files import create_memory_file


def test_the_file_is_private_in_memory_and_needs_no_support_from_python(monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    with os.fdopen(create_memory_file("key"), "wb", buffering=0) as file:
        file.write(b"secret")
        path = Path(f"/proc/self/fd/{file.fileno()}")
        assert path.read_bytes() == b"secret"
        assert str(path.readlink()).startswith("/memfd:key")
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        assert not os.get_inheritable(file.fileno())


def test_a_refusal_of_the_kernel_is_an_error():
    with pytest.raises(OSError, match=os.strerror(errno.EINVAL)):
        create_memory_file("too long" * 100)
