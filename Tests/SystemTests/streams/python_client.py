"""A program that shares the listeners of an agent's file, in JSON, with the Python client."""

import json
import logging
import signal
import sys
from pathlib import Path
from urllib.parse import urlsplit

import piko
from piko import _channel, _server


class AgentLog(logging.Formatter):
    def format(self, record):
        if record.msg.startswith("Connected"):
            return json.dumps({"msg": "connected", "endpoint-id": record.args[0]})
        return json.dumps({"msg": super().format(record)})


def main(settings):
    connect = settings["connect"]
    name = connect["tls"]["server_name"]
    nodes = [(url.hostname, url.port) for url in map(urlsplit, connect["urls"])]

    async def resolve(host, port):
        """The cluster's name has one address for each node, as it would in DNS."""
        return nodes if host == name else [("127.0.0.1", port)]

    _channel.resolve = _server.resolve = resolve
    logging.basicConfig(level=logging.INFO)
    logging.root.handlers[0].setFormatter(AgentLog())
    server = piko.Server(f"https://{name}:{nodes[0][1]}", connect["token"], root_cas=connect["tls"]["root_cas"])
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    shares = [piko.share(one["addr"], one["endpoint_id"], protocol=one["protocol"], server=server) for one in settings["listeners"]]
    signal.sigwait([signal.SIGTERM])
    for share in shares:
        share.close(grace=1)


if __name__ == "__main__":
    main(json.loads(Path(sys.argv[1]).read_text()))
