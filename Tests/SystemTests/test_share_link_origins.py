"""Pages of other sites may link to a service behind a secret link, and do nothing else with the visitor's cookie."""

import itertools
import json

import pytest

from peer import agent as agents
from peer.http1 import request

METHODS = ["GET", "POST", "PUT", "PATCH", "DELETE"]
SITES = ["same-origin", "none", "same-site", "cross-site"]
DESTINATIONS = ["document", "iframe", "empty"]


@pytest.mark.parametrize("transport", ["direct"])
def test_another_site_can_only_open_a_page(node, real_agent, service, endpoint, host, tmp_path):
    recorder = agents.Recorder()
    port = service(recorder).port
    real_agent(node.upstream, "http", endpoint, port, "--secret-link", "1d", environment={"STATE_DIRECTORY": str(tmp_path)})
    (file,) = tmp_path.glob("links/*.json")
    key = json.loads(file.read_text())["key"]
    cookie = ("Cookie", f"secret-link-new={key}; __Host-secret-link-new={key}")
    admitted = []
    for row in itertools.product(METHODS, SITES, DESTINATIONS):
        method, site, destination = row
        headers = [cookie, ("Sec-Fetch-Site", site), ("Sec-Fetch-Dest", destination)]
        is_admitted = site in ("same-origin", "none") or (method, destination) == ("GET", "document")
        assert request(node.proxy, method, "/", headers, host=host).status == (200 if is_admitted else 403), row
        if is_admitted:
            admitted.append(method)
    assert [seen.method for seen in recorder.requests] == admitted
