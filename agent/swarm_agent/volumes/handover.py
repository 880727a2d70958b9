"""The "remote shell" of a sending rsync: it passes its standard streams to the agent, and ends.

rsync reaches its peer only through a program or a TCP port. Any local process could connect to a port first.

A third descriptor becomes readable when this process ends, and the agent lets rsync begin only then. A SIGCHLD during
a readdir would overwrite rsync's errno, and rsync would report that it cannot read the folder.
"""

import os
import socket
import sys

if __name__ == "__main__":
    socket.send_fds(socket.socket(fileno=int(sys.argv[1])), [b"."], [0, 1, os.pipe()[0]])
