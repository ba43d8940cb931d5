"""What the status documents say about an endpoint's addresses and guards, compared with what a stranger gets."""

import json
from typing import Any

from peer.http1 import wait_until
from support.domain import DEADLINE, succeeds
from support.udp import udp_port
from support.users import Team, team  # noqa: F401


def test_addresses_and_guards_also_after_tunnels_move(team: Team, program: Any, service: Any) -> None:  # noqa: F811
    port, fixed, config = udp_port(), udp_port(), team.folder / "server.yaml"
    ports = [{"bind_addr": f"127.0.0.1:{port}", "route": "agents", "protocol": protocol} for protocol in ("tcp", "udp")]
    rules = [
        {"match": "*-token", "token": "required"},
        {"match": "*-office", "access": {"allow": ["192.0.2.0/24"]}},
        {"match": "*-all", "access": {"allow": ["192.0.2.0/24", "0.0.0.0/0"]}},
        {"match": "*-most", "access": {"deny": ["192.0.2.0/24"]}},
    ]
    config.write_text(json.dumps({"proxy": {"ports": ports}, "endpoints": rules}))
    node, other = team.add("--config.path", config), team.add()
    invite, target = node.invite("ada", "--port", "any", "--host", "shop.example.com", "--max-endpoints", "20"), service().port
    # An invite is refused for a name that the configuration already uses.
    ports.append({"bind_addr": f"127.0.0.1:{fixed}", "protocol": "udp", "endpoint_id": "ada-vpn"})
    config.write_text(json.dumps({"proxy": {"ports": ports, "routes": ["docs.example.com/v1=ada-most"]}, "endpoints": rules}))
    succeeds("server", "reload", *node.control)
    usual = f"https://NAME.localhost:{node.port}"
    table = [
        ("http", "ada", ["--host", "shop.example.com"], [f"https://shop.example.com:{node.port}", usual], []),
        ("http", "ada-most", [], [f"https://docs.example.com:{node.port}/v1", usual], []),
        ("http", "ada-all", [], [usual], []),
        ("http", "ada-any", ["--allow-ip", "0.0.0.0/0"], [usual], []),
        ("http", "ada-token", [], [usual], ["token"]),
        ("http", "ada-office", [], [usual], ["allow-list"]),
        ("http", "ada-password", ["--basic-auth", "ada:a-long-password"], [usual], ["password"]),
        ("tcp", "ada-db", [], [], ["token"]),
        ("tcp", "ada-ssh", ["--port", "any"], [f"tcp://NAME.localhost:{port}"], []),
        ("udp", "ada-game", ["--port", "any"], [f"udp://NAME.localhost:{port}"], []),
        ("udp", "ada-vpn", [], [f"udp://NAME.localhost:{fixed}"], []),
        ("tls", "ada-tls", [], [f"tls://NAME.localhost:{node.port}"], []),
    ]
    for kind, name, flags, _, guards in table:
        node.agent(program, invite, kind, name, target, *flags)
        assert kind != "http" or (node.get(name).status == 200) == (not guards), name

    def check() -> None:
        for kind, name, _, urls, guards in table:
            path = f"upstream/tunnels/{name}?forward=node0"
            tunnel = wait_until(lambda path=path: [one for one in other.status(path)["tunnels"] if one["worker"] not in old], DEADLINE)[0]
            assert (tunnel["endpoint"], tunnel["kind"], tunnel["subject"], tunnel["guards"]) == (name, kind, "ada", guards)
            assert [one["url"] for one in tunnel["addresses"]] == [url.replace("NAME", name) for url in urls]

    old: list[int] = []
    check()
    old += [worker["id"] for worker in node.status("node")["workers"]]
    succeeds("server", "reload", "--new-workers", *node.control)
    check()
    for path in ("tunnels/acme%2Fada", "tunnels/%C3%A4%3F%25", "tunnels/", "impaired"):
        assert other.status(f"upstream/{path}?forward=node0")["tunnels"] == []
