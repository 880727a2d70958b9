"""Runs test hosts on one machine. The lab role's modules and the `tests/lab/lab` command share this code.

It uses only the standard library, because both must run on a plain Python 3.11. The modules:

- `identity`  names and addresses of a lab, derived from its checkout (pure)
- `command`   running programs, and the error type
- `state`     the `.lab` directory
- `engine`    the machine's own container engine: find, start, stop, query
- `image`     the Debian image that hosts are started from
- `hosts`     driver `container`: hosts as systemd containers; create, power, freeze, sockets
- `vm_image`  the disk and kernel that VMs are started from
- `vms`       driver `qemu`: hosts as virtual machines; create, power
- `links`     cutting and restoring the links between hosts
"""
