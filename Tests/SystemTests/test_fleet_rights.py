"""Who may read the devices and who may give them orders, at the admin port and at the control socket."""
# ruff: noqa: F811

import json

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
    answer = request(first.admin, "POST", "/fleet/orders", bearer(former), host="admin")
    assert answer.status == 410 and b"--deploy" in answer.body
    assert not second.logged("fleet order")

    succeeds("fleet", "diagnose", device, *url, environment={"PIKO_ADMIN_KEY": fleet.deploy_key(), "PIKO_TOKEN": fleet.admin})
    assert second.wait_log("fleet order")["author"].startswith("key ada (")
    succeeds("fleet", "diagnose", device, *control)
    assert {key["name"]: key["deploy"] for key in json.loads(succeeds("server", "admin-key", *control))} == {"ada": True, "test": False}


def test_removed_words_name_their_replacements():
    assert "piko server status workers" in piko("server", "workers").stderr
    assert "admin-key NAME --deploy" in piko("token", "create", "--manage-fleet").stderr
