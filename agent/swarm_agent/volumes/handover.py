"""The "remote shell" of a sending rsync: it passes its standard streams to the agent, and ends.

rsync reaches its peer only through a program or a TCP port. Any local process could connect to a port first.
"""

import socket
import sys

if __name__ == "__main__":
    socket.send_fds(socket.socket(fileno=int(sys.argv[1])), [b"."], [0, 1])
