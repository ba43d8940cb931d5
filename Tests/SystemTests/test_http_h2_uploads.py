"""An upload starts with the window that earlier ones have earned, but stalled ones still hold up no other."""

# ruff: noqa: F811

import h2.connection
import h2.events
import pytest

from peer.http1 import Connection
from programs import SLOW
from support.http2_gateway import HOST, gateway, reached  # noqa: F401
from support.services import demo  # noqa: F401

MIB = 1 << 20


@pytest.fixture
def transport():
    return "direct"


class Client:
    """The h2 library refuses to send beyond a window, so its view of the windows is a real client's."""

    def __init__(self, connection):
        self.connection = connection
        self.session = h2.connection.H2Connection()
        self.session.initiate_connection()

    def begin(self, method="POST", path="/bytes/0", *fields):
        number = self.session.get_next_available_stream_id()
        self.session.send_headers(number, [(":method", method), (":scheme", "http"), (":authority", HOST), (":path", path), *fields])
        return number

    def fill(self, number, size):
        """Sends what the windows allow, and returns its size."""
        sent = 0
        while (room := min(self.session.local_flow_control_window(number), 16_384, size - sent)) > 0:
            self.session.send_data(number, bytes(room))
            sent += room
        return sent

    def wait(self, kind):
        self.connection.send(self.session.data_to_send())
        while True:
            data = self.connection.read()
            events = self.session.receive_data(data)
            assert data and not any(isinstance(event, h2.events.StreamReset | h2.events.ConnectionTerminated) for event in events), events
            if any(isinstance(event, kind) for event in events):
                return

    def ping(self):
        self.session.ping(b"in step?")
        self.wait(h2.events.PingAckReceived)

    def upload(self, size):
        number = self.begin()
        while size := size - self.fill(number, size):
            self.wait(h2.events.WindowUpdated | h2.events.RemoteSettingsChanged)
        self.session.end_stream(number)
        self.wait(h2.events.StreamEnded)
        self.ping()

    @property
    def first_window(self):
        return self.session.remote_settings.initial_window_size


@pytest.fixture
def node(gateway):
    return gateway()


@pytest.fixture
def client(node):
    """A client that has uploaded before."""
    with Connection(node.proxy, timeout=20 * SLOW) as connection:
        client = Client(connection)
        for _ in range(3):
            client.upload(MIB)
        yield client


def test_a_later_upload_needs_no_window_update(client):
    assert client.fill(client.begin(), MIB) == MIB
    client.ping()


def test_stalled_uploads_end_the_head_start(client, node):
    """Content that follows an unanswered CONNECT stays in the connection."""
    assert client.first_window > MIB
    stalled = [client.begin("CONNECT", "/slow/60000", (":protocol", "example")) for _ in range(20)]
    while sum(client.fill(number, 3 * MIB) for number in stalled):
        client.ping()
    assert client.first_window == 65_535
    client.upload(8 * MIB)
    assert reached(node, "window") == 0
