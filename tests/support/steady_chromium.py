#!/usr/bin/env python3
"""Run Chromium so that it cannot see changes of this machine's network.

Chromium aborts its requests with ERR_NETWORK_CHANGED whenever an address appears, such as that of another test's lab.
It has no option against that. Without a netlink socket for routes, it assumes that the machine is online.
"""

import ctypes
import errno
import os
import socket
import sys

ALLOW, FAIL_WITH, EQUAL = 0x7FFF0000, 0x00050000, 4  # from seccomp.h


class Comparison(ctypes.Structure):
    _fields_ = (("argument", ctypes.c_uint), ("operator", ctypes.c_int), ("values", ctypes.c_uint64 * 2))


def forbid_route_sockets():
    seccomp = ctypes.CDLL("libseccomp.so.2")  # apt depends on it, so it is installed
    seccomp.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(seccomp.seccomp_init(ALLOW))
    call = seccomp.seccomp_syscall_resolve_name(b"socket")
    arguments = (Comparison * 2)((0, EQUAL, (socket.AF_NETLINK, 0)), (2, EQUAL, (socket.NETLINK_ROUTE, 0)))
    refusal = FAIL_WITH | errno.EAFNOSUPPORT
    if error := seccomp.seccomp_rule_add_array(rules, refusal, call, 2, arguments) or seccomp.seccomp_load(rules):
        raise OSError(-error, "the seccomp filter cannot be loaded")


if __name__ == "__main__":
    forbid_route_sockets()
    os.execvp("chromium", ["chromium", *sys.argv[1:]])
