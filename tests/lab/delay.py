"""Forwards packets of the bridge after a random delay: delay.py PROTOCOLS SECONDS_MIN SECONDS_MAX

PROTOCOLS is `udp` or `tcp,udp`. It replaces netem, which many kernels lack. The bridge must drop these packets. The
first line of the output shows that the program is ready.
"""

import heapq
import random
import select
import socket
import sys
import time

ETH_P_ALL = 3
SOL_PACKET = 263
# With this option, each frame has a header that describes its incomplete checksum and its segments.
PACKET_VNET_HDR = 15
HEADER_BYTES = 10
# Positions in an Ethernet frame with IPv4.
ETHER_TYPE = slice(HEADER_BYTES + 12, HEADER_BYTES + 14)
PROTOCOL = HEADER_BYTES + 23
LAST_BYTE_OF_DESTINATION = HEADER_BYTES + 33


def main():
    protocols = [{"tcp": socket.IPPROTO_TCP, "udp": socket.IPPROTO_UDP}[name] for name in sys.argv[1].split(",")]
    seconds_min, seconds_max = map(float, sys.argv[2:])
    ports = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
    ports.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    print("ready", flush=True)
    queue = []
    while True:
        timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
        if select.select([ports], [], [], timeout)[0]:
            frame, (_, _, direction, *_) = ports.recvfrom(1 << 17)
            if (
                frame[ETHER_TYPE] == b"\x08\x00"
                and frame[PROTOCOL] in protocols
                and direction == socket.PACKET_OTHERHOST
            ):
                heapq.heappush(queue, (time.monotonic() + random.uniform(seconds_min, seconds_max), frame))
        while queue and queue[0][0] <= time.monotonic():
            _, frame = heapq.heappop(queue)
            ports.sendto(frame, (f"v{frame[LAST_BYTE_OF_DESTINATION] - 1}", 0))


if __name__ == "__main__":
    main()
