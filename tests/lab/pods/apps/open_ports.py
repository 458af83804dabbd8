"""Prints the TCP ports that no firewall blocks: open_ports.py ADDRESS PORT...

A refused connection is an error, because a port on which nothing listens says nothing about the firewall.
"""

import socket
import sys

for port in sys.argv[2:]:
    try:
        socket.create_connection((sys.argv[1], int(port)), timeout=2).close()
        print(port)
    except TimeoutError:
        pass
