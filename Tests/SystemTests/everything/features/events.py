"""Events. Whatever happens to the nodes, each answers with a whole list."""

from support.api import Api

from ..checks import Check, eventually
from ..feature import Feature


class Events(Feature):
    def fault(self):
        for address in self.site.nodes:
            answer = Api((address, self.site.ports.admin), self.site.admin_token).send("GET", "events?limit=1000")
            if b'"online"' not in answer.body:
                return f"a node lists no endpoint that came online: {answer}"
        return None

    def verify(self, after_faults):
        eventually(Check.STATE, self.fault)
