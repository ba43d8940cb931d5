"""Steady requests and an open stream for one endpoint. Visitors use the healthy nodes, each from that node's city."""

import contextlib
import http.client
import socket
import ssl
import threading
import time

# In seconds. A slower answer counts as a failure, but the visitor waits for it until the timeout.
SLOWEST = 5
TIMEOUT = 20
INTERVAL = 1


class Visitors:
    def __init__(self, world, host):
        self.host = host
        self.cities = [city for city in world.cities.values() if city is not world.victim]
        self.context = ssl.create_default_context(cafile=world.certificate)
        # One kept connection for each city. While a request waits, the next one opens another.
        self.idle = {}
        # When each failed request began.
        self.failures = []
        self.stream_heard = 0
        self.stream_ended = None
        self.is_over = threading.Event()

    def connect(self, city, timeout):
        client = http.client.HTTPConnection(self.host)
        with city.people.inside():
            plain = socket.create_connection((city.node.address, 443), timeout)
        client.sock = self.context.wrap_socket(plain, server_hostname=self.host)
        return client

    def is_served(self, city):
        try:
            client = self.idle.pop(city, None) or self.connect(city, TIMEOUT)
            client.request("GET", "/bytes/100")
            response = client.getresponse()
            body = response.read()
        except (OSError, http.client.HTTPException):
            return False
        if not response.will_close:
            self.idle[city] = client
        return response.status == 200 and len(body) == 100

    def are_served(self):
        return all(map(self.is_served, self.cities))

    def start(self):
        for work in self.keep_visiting, self.follow_stream:
            threading.Thread(target=work, daemon=True).start()

    def keep_visiting(self):
        while not self.is_over.wait(INTERVAL):
            for city in self.cities:
                threading.Thread(target=self.visit, args=[city], daemon=True).start()

    def visit(self, city):
        began = time.monotonic()
        if not self.is_served(city) or time.monotonic() - began > SLOWEST:
            self.failures.append(began)

    def follow_stream(self):
        with contextlib.suppress(OSError, http.client.HTTPException):
            client = self.connect(self.cities[0], None)
            client.request("GET", "/events")
            response = client.getresponse()
            while response.status == 200 and response.read1():
                self.stream_heard = time.monotonic()
        self.stream_ended = time.monotonic()

    def is_stream_settled(self):
        """A stream must go on or end. It must not hang."""
        return self.stream_ended is not None or time.monotonic() - self.stream_heard < SLOWEST

    def back_after(self, start):
        """Seconds from `start` until no more requests failed."""
        return max([0, *(began + INTERVAL - start for began in self.failures)])

    def failed_seconds(self, start):
        """How many of those seconds had a failure."""
        return len({int(began - start) for began in self.failures if began + INTERVAL > start})
