"""A slow reader gets the last bytes, and a clean end: docs/streams.md."""

from support.ports import free_port

from ..promise import Promise, promise
from ..visits import CONTENT, SlowDownload


@promise
class SlowReader(Promise):
    """There is nothing to lift. The small download fits into the kernel's buffers, and the large one waits in the programs."""

    def check(self, node):
        assert self.visit.but(target="/bytes/100000").served(node).body == CONTENT[:100_000]

    def hold(self, node):
        if self.is_in_force:
            yield SlowDownload(self.visit, node, 200_000)
            yield SlowDownload(self.visit, node, len(CONTENT))


@promise
class SlowTcpReader(SlowReader):
    protocol = "tcp"

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.visit = self.visit.but(port=free_port(), tls=None)

    def set_up(self, settings, listener):
        settings.add_port(self.visit.port, endpoint_id=self.qualified)
