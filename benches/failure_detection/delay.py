"""Forwards the UDP datagrams of the bridge after a random delay: delay.py SECONDS_MIN SECONDS_MAX

It replaces netem, which many kernels lack. The bridge must drop these datagrams. The first line of the output shows
that the program is ready.
"""

import heapq
import random
import select
import socket
import sys
import time

ETH_P_ALL = 3
# Positions in an Ethernet frame with IPv4 and UDP.
ETHER_TYPE = slice(12, 14)
PROTOCOL = 23
LAST_BYTE_OF_DESTINATION = 33
UDP_CHECKSUM = slice(40, 42)


def main():
    seconds_min, seconds_max = map(float, sys.argv[1:])
    ports = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
    print("ready", flush=True)
    queue = []
    while True:
        timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
        if select.select([ports], [], [], timeout)[0]:
            frame, (_, _, direction, *_) = ports.recvfrom(65536)
            is_udp = frame[ETHER_TYPE] == b"\x08\x00" and frame[PROTOCOL] == socket.IPPROTO_UDP
            if is_udp and direction == socket.PACKET_OTHERHOST:
                heapq.heappush(queue, (time.monotonic() + random.uniform(seconds_min, seconds_max), bytearray(frame)))
        while queue and queue[0][0] <= time.monotonic():
            _, frame = heapq.heappop(queue)
            # A virtual interface leaves the checksum incomplete. Zero means that there is none.
            frame[UDP_CHECKSUM] = bytes(2)
            ports.sendto(frame, (f"v{frame[LAST_BYTE_OF_DESTINATION] - 1}", 0))


if __name__ == "__main__":
    main()
