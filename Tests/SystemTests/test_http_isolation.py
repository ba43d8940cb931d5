"""Concurrent clients get their own bytes back, and nobody else's. script/check systems runs this on other kernels and C libraries.

Every second byte of a body is its client's number. PIKO_SEED and PIKO_ROUNDS choose the sizes and the length of the run.
"""

import os
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import h2.connection
import h2.events
import pytest
from peer import agent as agents
from peer.http1 import Connection, read_message, request, response
from peer.secure import context_of, like
from programs import SEED, SLOW, metric

ROUNDS = int(os.environ.get("PIKO_ROUNDS", "12"))
CONNECTING = threading.Lock()


def connect(address):
    """One at a time: on an emulated processor, many TLS handshakes at once exceed the server's time limit."""
    with CONNECTING:
        return Connection(address, timeout=30 * SLOW)


class Client:
    def __init__(self, owner, proxy, forward):
        self.owner, self.proxy, self.forward = owner, proxy, forward
        self.proxy_for_http2 = like(proxy, proxy)
        if context_of(proxy):
            self.proxy_for_http2.context.set_alpn_protocols(["h2"])
        self.dice = random.Random(f"{SEED} {owner}")

    def body(self):
        # Faults like the edges of buffers, and of the amounts after which receiving changes its method.
        edge = self.dice.choice([4, 8, 16, 32, 64, 68, 72, 128]) * 1024 + self.dice.randint(-200, 200)
        size = self.dice.choice([edge, int(2 ** self.dice.uniform(0, 18)), self.dice.randint(1, 30_000)])
        body = bytearray(self.dice.randbytes(size))
        body[::2] = bytes([self.owner]) * len(body[::2])
        return bytes(body)

    def check(self, sent, got):
        if got != sent:
            at = len(os.path.commonprefix([sent, got]))
            pytest.fail(f"WRONG BYTES for client {self.owner}, seed {SEED}: {len(got)} of {len(sent)}, at {at}: {list(got[at:at + 12])}")

    def run(self, protocol):
        for _ in range(ROUNDS):
            with protocol(self) as connection:
                if self.dice.random() < 0.5:
                    connection.reset()

    def http1(self):
        connection = connect(self.proxy)
        for _ in range(self.dice.randint(1, 5)):
            body = self.body()
            answer = connection.request("POST", "/echo", body=body, host="web.example.com")
            assert answer.status == 200, answer
            self.check(body, answer.body)
        if self.dice.random() < 0.5:
            # It leaves within its request, or before the response.
            body = self.body()
            head = b"POST /echo HTTP/1.1\r\nHost: web.example.com\r\nContent-Length: %d\r\n\r\n" % len(body)
            connection.send(head + body[:self.dice.randint(0, 2 * len(body))])
        return connection

    def tcp(self):
        connection = connect(self.forward)
        for _ in range(self.dice.randint(1, 5)):
            body = self.body()
            connection.send(body)
            self.check(body, connection.read_exactly(len(body)))
        if self.dice.random() < 0.5:
            connection.send(self.body())
        return connection

    def http2(self):
        connection = connect(self.proxy_for_http2)
        session = h2.connection.H2Connection()
        session.initiate_connection()
        bodies = {stream: self.body() for stream in (1, 3, 5)}
        unsent, got = dict(bodies), dict.fromkeys(bodies, b"")
        for stream in bodies:
            session.send_headers(stream, [(":method", "POST"), (":scheme", "http"), (":authority", "web.example.com"), (":path", "/echo")])
        abandoned = self.dice.randint(0, 2)
        while len(got) > abandoned:
            for stream in bodies:
                while unsent[stream] and (room := min(session.local_flow_control_window(stream), 16_384)) > 0:
                    session.send_data(stream, unsent[stream][:room], end_stream=len(unsent[stream]) <= room)
                    unsent[stream] = unsent[stream][room:]
            connection.send(session.data_to_send())
            data = connection.read()
            assert data, "the server closed the connection"
            for event in session.receive_data(data):
                assert not isinstance(event, (h2.events.StreamReset, h2.events.ConnectionTerminated)), event
                if isinstance(event, h2.events.DataReceived):
                    got[event.stream_id] += event.data
                    session.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                elif isinstance(event, h2.events.StreamEnded):
                    self.check(bodies[event.stream_id], got.pop(event.stream_id))
        return connection


@pytest.mark.also_tls
@pytest.mark.timeout(120 * SLOW)
def test_each_client_gets_its_own_bytes(new_node, real_agent, real_forward, service):
    # On an emulated processor, a client may stall for a long time.
    node = new_node(arguments=["--proxy.access-log.disable", "--grace-period", "2s", "--proxy.http.read-header-timeout", f"{10 * SLOW:g}s"])
    flags = ["--access-log.disable", "--grace-period", "2s", "--timeout", "100s"]
    real_agent(node.upstream, "http", "web", service(agents.demo).port, *flags)
    real_agent(node.upstream, "tcp", "raw", service(agents.echo).port, *flags)
    forward = real_forward(node.proxy, "raw")
    clients = [Client(owner, node.proxy, forward.address) for owner in range(1, 10)]
    with ThreadPoolExecutor(9) as pool:
        runs = [pool.submit(client.run, protocol) for client, protocol in zip(clients, [Client.http1, Client.http2, Client.tcp] * 3)]
    failures = [repr(run.exception()) for run in runs if run.exception()]
    assert not failures, "\n".join([*failures, f"{metric(node, 'piko_tls_handshakes_failed_total'):g} handshakes failed", node.tail(20)])
    assert not node.logged("worker ended"), node.tail(60)


def test_the_rest_of_an_overlong_response_reaches_no_other_client(node, tunnel, host):
    async def handler(stream):
        await read_message(stream)
        await stream.write(response(body=b"own") + b"the surplus begins")
        await read_message(stream)
        await stream.write(response(body=b"the surplus goes on"))
    tunnel(node, handler)
    for _ in range(6):
        assert request(node.proxy, host=host).body == b"own"
