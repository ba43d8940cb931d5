"""A client that openapi-python-client makes from the OpenAPI document does a customer's whole life, at three nodes."""
# ruff: noqa: F811

import importlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from peer.http1 import wait_until
from programs import BIN, Program
from support.api import admin_of
from support.domain import DEADLINE, certificate
from support.tokens import bearer
from support.users import team  # noqa: F401

PIECE = 8 << 20
TOTAL = (1 << 32) + PIECE


@pytest.fixture
def demo_service():
    service = Program([BIN / "piko-demo-service", "--listen", "127.0.0.1:0"])
    yield wait_until(lambda: re.findall(r"127\.0\.0\.1:\d+", service.output), DEADLINE)[0]
    service.kill()


def generate(document, folder):
    (folder / "openapi.json").write_text(json.dumps(document))
    command = ["openapi-python-client", "generate", "--path=openapi.json", "--meta=none", "--output-path=billing", "--fail-on-warning"]
    subprocess.run(command, cwd=folder, check=True, env={**os.environ, "PATH": str(Path(sys.executable).parent)})
    sys.path.insert(0, str(folder))
    return importlib.import_module("billing"), importlib.import_module("billing.models")


@pytest.mark.timeout(900)
def test_a_customer_from_start_to_end(team, program, demo_service, tmp_path):
    nodes = [team.add() for _ in range(3)]
    apis = [admin_of(node) for node in nodes]
    billing, models = generate(apis[0]("GET", "openapi.json"), tmp_path)

    def call(operation, *path, **arguments):
        """Each call goes to the next node."""
        apis.append(apis.pop(0))
        with billing.AuthenticatedClient(f"{apis[0].url}/api/v1", apis[0].credential, httpx_args={"trust_env": False}) as client:
            return importlib.import_module(f"billing.api.default.{operation}").sync(*path, client=client, **arguments)

    rule = models.TenantRule.from_dict({"match": "web", "response_headers": {"set": {"X-Plan": "gold"}}})
    settings = models.TenantSettings(domains=["acme.localhost"], endpoints=[rule], limits=models.TenantSettingsLimits(max_tunnels=20))
    assert len(call("put_tenant", "acme", body=settings).nodes.confirmed) == 3
    agent_token = call("create_token", "acme", body=models.TokenRequest(sub="berlin"))
    client_token = call("create_token", "acme", body=models.TokenRequest(role=models.TokenRequestRole.CLIENT))
    agent = nodes[0].agent(program, agent_token.token, "http", "web", demo_service, "--connect.tenant-id", "acme")

    def visit():
        return nodes[1].get("web.acme", headers=bearer(client_token.token))

    wait_until(lambda: [device.name for device in call("list_devices", tenant="acme").items] == ["berlin@127.0.0.1"], DEADLINE)
    changed = call("change_tenant", "acme", body=models.TenantChange(note="paid"))
    assert changed.settings.endpoints[0].response_headers.set_["X-Plan"] == "***"
    assert call("put_tenant", "acme", body=changed.settings, if_match=changed.revision).revision == changed.revision
    assert visit().get("x-plan") == "gold"
    assert [(one.name, one.note, one.state) for one in call("list_tenants").items] == [("acme", "paid", models.TenantState.ONLINE)]
    assert call("change_tenant", "acme", body=models.TenantChange(domains=["a b"])).field == "domains.0"

    curl = ["curl", "-sSf", "--fail-early", "--http1.1", "--noproxy", "*", "--cacert", certificate() / "cert"]
    curl += ["-H", "Host: web.acme.localhost", "-H", f"x-piko-authorization: Bearer {client_token.token}"]
    subprocess.run(curl + [f"https://127.0.0.1:{nodes[0].port}/bytes/{PIECE}"] * (TOTAL // PIECE), stdout=subprocess.DEVNULL, check=True)
    wait_until(lambda: call("get_usage", "acme").bytes_out >= TOTAL, DEADLINE)
    print(call("get_usage", "acme"))

    for is_suspended, status in (True, 403), (False, 200):
        assert call("change_tenant", "acme", body=models.TenantChange(suspended=is_suspended)).suspended == is_suspended
        wait_until(lambda status=status: visit().status == status, DEADLINE)
    call("revoke_token", body=models.RevocationRequest(tenant="acme", jti=client_token.jti))
    wait_until(lambda: visit().status == 401, DEADLINE)
    assert [one.jti for one in call("list_revocations").items] == [client_token.jti]
    agent.stop()
    assert call("remove_tenant", "acme").nodes.failure is None
    assert isinstance(call("get_tenant", "acme"), models.Error)
