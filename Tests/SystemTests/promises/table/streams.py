"""A slow reader gets the last bytes, and a clean end: docs/streams.md."""

from support.ports import free_port

from ..promise import Promise, promise
from ..visits import CONTENT, SlowDownload


@promise
class SlowReader(Promise):
    """There is nothing to lift. The small download's end waits in a worker's queue, and the large one's at the service."""

    def check(self, node):
        assert self.visit.but(target="/bytes/100000").served(node).body == CONTENT[:100_000]

    def hold(self, node):
        if self.is_in_force:
            # A TCP stream that is still open would keep a stopping worker for the others.
            yield SlowDownload(self.visit, node, 380_000, is_last_to_leave=self.protocol == "http")
            yield SlowDownload(self.visit, node, len(CONTENT))


@promise
class SlowTcpReader(SlowReader):
    protocol = "tcp"

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.visit = self.visit.but(port=free_port(), tls=None)

    def set_up(self, settings, listener):
        settings.add_port(self.visit.port, endpoint_id=self.qualified)
