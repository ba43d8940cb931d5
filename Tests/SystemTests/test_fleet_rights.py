"""Who may read the devices and who may give them orders, at the admin port and at the control socket."""
# ruff: noqa: F811

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from peer.http1 import request
from support.api import new_key
from support.domain import piko, succeeds
from support.fleets import fleet, web  # noqa: F401
from support.tokens import bearer, token


def test_only_a_deploy_key_and_the_socket_give_orders(fleet, web):
    """The nodes have a cluster key, but no shared settings."""
    first, second = fleet.start(2)
    device = fleet.device("a", web, "--control.allow", "diagnose", node=1).device
    fleet.wait_reported(1)
    control = ["--server.control-socket", first.control_socket]
    url = ["--server.url", f"http://{first.admin[0]}:{first.admin[1]}"]
    plain = new_key(first.control_socket)
    former = token((fleet.folder / "admin.key").read_text().strip(), piko={"manage_fleet": True})

    for variables in {"PIKO_ADMIN_KEY": plain}, {"PIKO_TOKEN": fleet.admin}, {"PIKO_TOKEN": former}:
        assert device in succeeds("fleet", "list", *url, environment=variables)
        assert succeeds("users", "list", *url, environment=variables) == "[]\n"
        refused = piko("fleet", "diagnose", device, *url, environment=variables)
        assert refused.returncode == 1 and "admin-key NAME --deploy" in refused.stderr
    assert request(first.admin, "POST", "/fleet/orders", bearer(former), host="admin").status == 404
    assert not second.logged("fleet order")

    succeeds("fleet", "diagnose", device, *url, environment={"PIKO_ADMIN_KEY": fleet.deploy_key(), "PIKO_TOKEN": fleet.admin})
    assert second.wait_log("fleet order")["author"].startswith("key ada (")
    succeeds("fleet", "diagnose", device, *control)
    assert {key["name"]: key["deploy"] for key in json.loads(succeeds("server", "admin-key", *control))} == {"ada": True, "test": False}


def test_a_refused_order_is_sent_once_and_one_that_comes_too_early_again(fleet, web):
    (node,) = fleet.start()
    device = fleet.device("a", web, "--control.allow", "diagnose").device
    fleet.wait_reported(1)
    statuses, posts = [503, 409], []

    class Relay(BaseHTTPRequestHandler):
        def answer(self, status, body):
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_GET(self):
            answer = request(node.admin, target=self.path, headers=bearer(fleet.admin), host="admin")
            self.answer(answer.status, answer.body)

        def do_POST(self):
            posts.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.answer(statuses[min(len(posts), 2) - 1], b'{"error": "not now"}')

    with ThreadingHTTPServer(("127.0.0.1", 0), Relay) as relay:
        threading.Thread(target=relay.serve_forever, args=[0.05], daemon=True).start()
        done = piko("fleet", "diagnose", device, "--server.url", f"http://127.0.0.1:{relay.server_port}")
        relay.shutdown()
    assert done.returncode == 1 and "not now" in done.stderr and len(posts) == 2, (done, posts)


def test_removed_words_name_their_replacements():
    assert "piko server status workers" in piko("server", "workers").stderr
    assert "admin-key NAME --deploy" in piko("token", "create", "--manage-fleet").stderr
