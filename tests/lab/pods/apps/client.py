"""Sends requests until its input ends, and prints each result as a line of JSON: client.py PORT HOST...

It's an ordinary client without retries. For each request, it asks the C library for the host's addresses, and connects
to one of them at random, as kube-proxy does.
"""

import http.client
import json
import os
import random
import select
import socket
import sys
import threading
import time

INTERVAL_SECONDS = 0.1
TIMEOUT_SECONDS = 5


def main():
    port = int(sys.argv[1])
    hosts = sys.argv[2:]

    # Each request has its own thread, so one that hangs doesn't delay the next.
    while not select.select([sys.stdin], [], [], INTERVAL_SECONDS)[0]:
        for host in hosts:
            threading.Thread(target=request, args=(host, port)).start()


def request(host, port):
    result = {"host": host, "sent": time.monotonic()}

    try:
        addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
        result["lookup_seconds"] = time.monotonic() - result["sent"]
        result["pod"] = get(random.choice(addresses)[4][0], port)
    except (OSError, http.client.HTTPException) as error:
        result["error"] = repr(error)

    # One write keeps the lines of different threads apart.
    os.write(sys.stdout.fileno(), f"{json.dumps(result)}\n".encode())


def get(address, port):
    connection = http.client.HTTPConnection(address, port, timeout=TIMEOUT_SECONDS)
    try:
        connection.request("GET", "/")
        return connection.getresponse().read().decode()
    finally:
        connection.close()


main()
