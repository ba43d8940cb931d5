"""A cluster with tokens but no key lets only known public addresses join. The public addresses exist only in namespaces."""
# ruff: noqa: F811

import json

from peer.http1 import wait_until
from programs import BIN
from support.joined import DEADLINE
from support.machines import network  # noqa: F401
from support.tokens import SECRET

TOKENS = ["--upstream.auth.hmac-secret-key", SECRET]
PATIENT = ["--cluster.ready-timeout", "100ms", "--cluster.abort-if-join-fails=false"]


def members(machine):
    return {row["id"] for row in json.loads(machine.get("/status/cluster/nodes").body) if row["status"] == "active"}


def wait_together(*machines):
    ids = {machine.id for machine in machines}
    wait_until(lambda: all(members(machine) == ids for machine in machines), DEADLINE, machines[0].server.tail, 0.1)


def test_only_listed_addresses_members_and_private_networks_are_heard(network):
    seed, second, third, stranger, private = map(network.machine, ("11.1.0", "11.2.0", "11.3.0", "11.4.0", "10.5.0"))
    seed.start(*TOKENS, *PATIENT, "--cluster.join", f"{second.address},{third.address}")
    for machine in second, third, private:
        machine.start(*TOKENS, "--cluster.join", seed.address)
    wait_together(seed, second, third, private)
    stranger.start(*PATIENT, "--cluster.join", f"{seed.address},{second.address}")
    for machine in seed, second:
        wait_until(lambda: stranger.address in machine.server.tail(), DEADLINE, machine.server.tail, 0.1)  # noqa: B023
    assert members(stranger) == {stranger.id}
    # These two know each other only as members.
    seed.server.kill()
    private.server.kill()
    wait_together(second, third)


def test_an_upgrade_needs_every_public_member_in_the_list(network):
    first, second = map(network.machine, ("11.1.0", "11.2.0"))
    config = network.folder / "server.yaml"

    def upgrade(*peers):
        config.write_text(json.dumps({"cluster.join": peers, "upstream.auth.hmac_secret_key": SECRET}))
        return first.piko("server", "upgrade", "--binary", BIN / "piko", *first.control)

    config.write_text(json.dumps({"cluster.join": [first.address]}))
    first.start("--config.path", config)
    second.start("--cluster.join", first.address)
    wait_together(first, second)
    done = upgrade(first.address)
    assert done.returncode == 1 and f"add {second.address}:8003 to cluster.join" in done.stderr, done
    assert upgrade(first.address, second.address).returncode == 0
    wait_together(first, second)
