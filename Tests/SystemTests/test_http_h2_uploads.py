"""An upload with a length gets its window with its head, but stalled ones still hold up no other."""

# ruff: noqa: F811

import asyncio

import h2.connection
import h2.events
import h2.settings
import pytest

from peer import agent as agents
from peer.http1 import Connection
from programs import SLOW
from support.http2_gateway import HOST, gateway, reached  # noqa: F401
from support.services import demo  # noqa: F401

MIB = 1 << 20
FIRST_WINDOW = 65_535
GROWTH_MAX = 4 * MIB
WINDOW_SETTING = h2.settings.SettingCodes.INITIAL_WINDOW_SIZE


@pytest.fixture
def transport():
    return "direct"


class Client:
    """The h2 library refuses to send beyond a window, so its view of the windows is a real client's."""

    def __init__(self, connection):
        self.connection = connection
        self.session = h2.connection.H2Connection()
        self.session.initiate_connection()
        self.announced_windows = []

    def begin(self, method="POST", path="/bytes/0", *fields):
        number = self.session.get_next_available_stream_id()
        self.session.send_headers(number, [(":method", method), (":scheme", "http"), (":authority", HOST), (":path", path), *fields])
        return number

    def begin_upload(self, size, *fields):
        return self.begin("POST", "/bytes/0", ("content-length", str(size)), *fields)

    def window(self, number):
        """The stream's own window, once the server has handled all frames so far."""
        self.ping()
        self.ping()
        return self.session.streams[number].outbound_flow_control_window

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
            for event in events:
                if isinstance(event, h2.events.RemoteSettingsChanged) and WINDOW_SETTING in event.changed_settings:
                    self.announced_windows.append(event.changed_settings[WINDOW_SETTING].new_value)
            if any(isinstance(event, kind) for event in events):
                return

    def ping(self):
        self.session.ping(b"in step?")
        self.wait(h2.events.PingAckReceived)

    def upload(self, size):
        number = self.begin_upload(size)
        while size := size - self.fill(number, size):
            self.wait(h2.events.WindowUpdated)
        self.session.end_stream(number)
        self.wait(h2.events.StreamEnded)
        self.ping()


@pytest.fixture
def node(gateway):
    return gateway()


@pytest.fixture
def client(node):
    with Connection(node.proxy, timeout=20 * SLOW) as connection:
        yield Client(connection)


def test_the_first_settings_name_the_window_for_good(client):
    client.wait(h2.events.RemoteSettingsChanged)
    assert client.announced_windows == [FIRST_WINDOW]
    for _ in range(3):
        client.upload(MIB)
    assert client.announced_windows == [FIRST_WINDOW]


def test_an_upload_gets_the_window_for_its_body_with_its_head(client):
    # Each round would get less if an upload that ends kept its share.
    for _ in range(5):
        number = client.begin_upload(MIB)
        assert client.window(number) == MIB
        assert client.fill(number, MIB) == MIB
        client.session.end_stream(number)
        client.wait(h2.events.StreamEnded)


def test_uploads_get_half_of_what_is_left(client):
    idle = [client.begin(), client.begin_upload(FIRST_WINDOW)]
    assert [client.window(number) for number in idle] == [FIRST_WINDOW] * 2
    large = [client.begin_upload(size) for size in (100 * MIB, 2**62, 100 * MIB)]
    assert [client.window(number) - FIRST_WINDOW for number in large] == [2 * MIB, MIB, MIB // 2]
    client.session.reset_stream(large[0])
    assert client.window(client.begin_upload(MIB)) == MIB


def test_stalled_uploads_hold_up_no_other(client, node, peers):
    async def never_read(_):
        await asyncio.Event().wait()

    # The agent's window is the only buffer behind the server.
    agent = peers.call(agents.Agent.connect(node.upstream, "stalled", never_read, transport="mux"))
    try:
        stalled = [client.begin_upload(100 * MIB, ("x-piko-endpoint", "stalled")) for _ in range(90)]
        sent = 0
        while count := sum(client.fill(number, 100 * MIB) for number in stalled):
            sent += count
            client.ping()
            client.ping()
        assert sent > 90 * FIRST_WINDOW + GROWTH_MAX // 2
        client.upload(MIB)
        assert reached(node, "window") == 0
    finally:
        peers.call(agent.close())
