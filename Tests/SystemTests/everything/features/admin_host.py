"""The API at `admin.host`. Whatever happens to the nodes, a key opens it and nothing else does."""

from peer.http1 import Connection
from support.api import new_key
from support.tokens import bearer

from ..checks import PATIENCE, Check, eventually
from ..feature import Feature
from ..site import ADDRESSES

HOST = "admin.piko.test"


class AdminHost(Feature):
    def node_settings(self, address):
        return {"admin": {"host": HOST}}

    def start(self):
        self.key = new_key(self.site.nodes[ADDRESSES[0]].control_socket, "host")

    def fault(self):
        for address in self.site.nodes:
            for credential, status in ((self.key, 200), (self.site.admin_token, 401)):
                with Connection(self.site.proxy(address, HOST), PATIENCE) as client:
                    answer = client.request("GET", "/api/v1/access", bearer(credential), host=HOST)
                if answer.status != status:
                    return f"the admin host at {address} did not answer {status}: {answer}"
        return None

    def verify(self, after_faults):
        eventually(Check.STATE, self.fault)
