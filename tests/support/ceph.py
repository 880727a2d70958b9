"""Ceph's real S3 server on loopback: one monitor, one storage daemon with its data in memory, and radosgw.

Debian's packages are only unpacked, and each program runs with their libraries.
"""

import contextlib
import os
import subprocess
import urllib.request
import uuid

from tests.support import programs, s3
from tests.support.waiting import eventually
from tests.unit.ports import free_port

RELEASE = "trixie"
PACKAGES = ("radosgw", "ceph-mon", "ceph-osd", "ceph-common", "ceph-base")
CONFIG = """\
[global]
fsid = {cluster}
mon_host = v2:127.0.0.1:{monitor_port}
auth_cluster_required = none
auth_service_required = none
auth_client_required = none
ms_mon_client_mode = crc
run_dir = {folder}
crash_dir = {folder}
admin_socket =
log_file = {folder}/$name.log
mon_cluster_log_to_file = false
mon_data = {folder}/mon
mon_data_avail_crit = 0
paxos_propose_interval = 0.05
plugin_dir = {libraries}/ceph
erasure_code_dir = {libraries}/ceph/erasure-code
osd_class_dir = {libraries}/rados-classes
osd_data = {folder}/osd
osd_objectstore = memstore
osd_op_queue = wpq
osd_crush_update_on_start = false
osd_class_update_on_start = false
osd_pool_default_size = 1
osd_pool_default_pg_num = 1
rgw_data = {folder}
rgw_frontends = beast endpoint=127.0.0.1:{port}
rgw_thread_pool_size = 8
[osd]
public_addr = 127.0.0.1
cluster_addr = 127.0.0.1
"""


class Ceph:
    def __init__(self, folder):
        self.folder, self.root, port = folder, programs.unpack_debian(PACKAGES, RELEASE), free_port()
        self.url = f"http://127.0.0.1:{port}"
        (self.loader,) = self.root.glob("usr/lib/*-linux-gnu/ld-linux*")
        places = {"folder": folder, "libraries": self.loader.parent, "port": port, "monitor_port": free_port()}
        (folder / "ceph.conf").write_text(CONFIG.format(cluster=uuid.uuid4(), **places))
        (folder / "osd").mkdir()

    @contextlib.contextmanager
    def start(self, line):
        program, *arguments = line.split()
        libraries = f"{self.loader.parent}:{self.loader.parent}/ceph"
        command = [self.loader, "--library-path", libraries, self.root / "usr/bin" / program, *arguments]
        env = {"PATH": os.defpath, "CEPH_CONF": str(self.folder / "ceph.conf")}
        with subprocess.Popen(command, cwd=self.folder, env=env) as process:
            try:
                yield process
            finally:
                process.kill()

    def run(self, line):
        with self.start(line) as process:
            assert process.wait(120) == 0, line

    def add_user(self, name):
        """Return the text of the user's keys file."""
        keys = f"--access-key {name} --secret-key {s3.SECRET_KEY}"
        self.run(f"radosgw-admin user create --uid {name} --display-name {name} {keys}")
        return s3.KEYS.replace(s3.ACCESS_KEY, name)


@contextlib.contextmanager
def on_loopback(folder):
    server = Ceph(folder)
    server.run("osdmaptool --createsimple 1 osdmap")
    server.run("ceph-mon -i a --mkfs --osdmap osdmap")
    server.run("ceph-osd -i 0 --mkfs --no-mon-config")
    with server.start("ceph-mon -f -i a"), server.start("ceph-osd -f -i 0"), server.start("radosgw -f"):
        eventually(lambda: urllib.request.urlopen(server.url, timeout=5).read(), 120)
        yield server
