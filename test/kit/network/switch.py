"""An Ethernet switch whose links have a delay, a rate and a loss, for kernels without netem. See shapers.ts.

The arguments name the devices that are its ports. A line of input sets one direction of one link, and is echoed:
    <from device> <to device> <delay in s> <bytes per s, or 0> <queue in s> <share of lost packets>
The switch ends with its input. It is written in Python because Node has no packet sockets.
"""
import collections
import heapq
import itertools
import os
import random
import select
import socket
import sys
import time

ETH_P_ALL, SOL_PACKET, PACKET_VNET_HDR, SO_RCVBUFFORCE = 3, 263, 15, 33
# With this header before each frame, a burst of TCP segments passes as one frame, which saves most of the work.
# Such a burst is also lost as a whole.
HEADER = 10


class Link:
    delay = rate = queue = loss = free_at = 0.0

    def arrival(self, now, size):
        """When a frame arrives; None if it is dropped."""
        if random.random() < self.loss or self.free_at - now > self.queue:
            return None
        self.free_at = max(now, self.free_at) + (size / self.rate if self.rate else 0)
        return self.free_at + self.delay


def open_port(device):
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    port.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    port.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 32 << 20)
    port.bind((device, ETH_P_ALL))
    return port


ports = {device: open_port(device) for device in sys.argv[1:]}
links = collections.defaultdict(Link)
port_by_mac = {}
under_way = []
sequence = itertools.count()


def configure():
    line = sys.stdin.buffer.raw.readline()
    if not line:
        sys.exit()
    source, target, *numbers = line.decode().split()
    link = links[ports[source], ports[target]]
    link.delay, link.rate, link.queue, link.loss = map(float, numbers)
    os.write(1, line)


def receive(source):
    frame = source.recv(66_000)
    port_by_mac[frame[HEADER + 6 : HEADER + 12]] = source
    known = port_by_mac.get(frame[HEADER : HEADER + 6])
    for target in [known] if known else ports.values():
        due = target is not source and links[source, target].arrival(time.monotonic(), len(frame))
        if due:
            heapq.heappush(under_way, (due, next(sequence), target, frame))


while True:
    timeout = max(0, under_way[0][0] - time.monotonic()) if under_way else None
    for ready in select.select([sys.stdin, *ports.values()], [], [], timeout)[0]:
        if ready is sys.stdin:
            configure()
        else:
            receive(ready)
    while under_way and under_way[0][0] <= time.monotonic():
        _, _, port, frame = heapq.heappop(under_way)
        try:
            port.send(frame)
        except OSError:
            pass  # The queue of the device is full, which is one more lost packet.
