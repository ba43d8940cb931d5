"""schemathesis sends what the OpenAPI document allows, and what it forbids, to one node of three."""
# ruff: noqa: F811

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from support.api import Api, admin_of, admin_port
from support.users import team  # noqa: F401

CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"


@pytest.mark.timeout(1800)
def test_no_request_causes_a_server_error(team, program, service, tmp_path):
    nodes = [team.add() for _ in range(3)]
    api = admin_of(nodes[0])
    api("PUT", "tenants/acme")
    api("PUT", "users/ada")
    invite = api("PUT", "users/bob", {"hosts": ["bob.example.com"]})["invite"]["token"]
    agent = nodes[1].agent(program, invite, "http", "bob", service().port, "--host", "bob.example.com")
    document = api("GET", "openapi.json")
    # The nodes must not fetch generated URLs.
    for schema in "TenantSettings", "TenantChange":
        for section in "auth", "proxy_auth":
            del document["components"]["schemas"][schema]["properties"][section]["properties"]["jwks"]["properties"]["endpoint"]
    # Otherwise few requests would name something that exists.
    for path, item in document["paths"].items():
        for operation in item.values() if "{name}" in path else ():
            operation["parameters"][0]["schema"]["examples"] = ["ada" if path.startswith("/users") else "acme"]
    (tmp_path / "openapi.json").write_text(json.dumps(document))
    command = [Path(sys.executable).with_name("schemathesis"), "run", "openapi.json", "--url", f"{api.url}/api/v1", "--checks", CHECKS]
    command += ["--header", f"Authorization: Bearer {api.credential}", "--phases", "examples,coverage,fuzzing"]
    command += ["--max-examples", os.environ.get("PIKO_EXAMPLES", "50"), "--suppress-health-check", "all"]
    # Longer than the API's own limit, so that its answer arrives.
    command += ["--request-timeout", "20"]
    # Removals come last, so that the other operations find something.
    for selection in ("--exclude-method", "--include-method"):
        subprocess.run([*command, selection, "DELETE"], cwd=tmp_path, check=True)
    agent.kill()
    for path in ("users?limit=1000", "tenants?limit=1000"):
        lists = [[one["revision"] for one in Api(admin_port(node))("GET", path)["items"]] for node in nodes]
        assert lists[0] == lists[1] == lists[2]
    for node in nodes:
        assert not node.server.logged(level="error")
        assert not [one for one in node.status("problems")["problems"] if one["problem"] == "worker_failed"]
