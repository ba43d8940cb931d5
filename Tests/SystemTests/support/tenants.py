"""Tenants with their keys, files and agents."""

import json
import tempfile
from pathlib import Path

import pytest

from peer import agent as agents
from peer.http1 import request
from support.domain import succeeds
from support.tokens import bearer, token

KEYS = {name: f"the key of the tenant {name}, which is long enough" for name in ("acme", "beta")}
CLIENT_KEY = "the key of acme's clients, which is long enough"
TENANTS = f"""
upstream:
  tenants:
    - id: acme
      auth: {{hmac_secret_key: "{KEYS['acme']}"}}
      public: true
      domains: [acme.example.com, acme.test]
    - id: beta
      auth: {{hmac_secret_key: "{KEYS['beta']}"}}
      public: true
      domains: [beta.example.com]
"""


def of(tenant):
    return [("x-piko-tenant-id", tenant)]


def credentials(tenant, key=None, **options):
    return of(tenant) + bearer(token(key or KEYS[tenant], **options))


@pytest.fixture
def agent(peers, endpoint, transport):
    """A factory: the Python agent of a tenant."""
    made = []

    def make(node, tenant, recorder=None, name=None, **options):
        recorder = recorder or agents.Recorder(body=tenant.encode())
        made.append(peers.call(agents.Agent.connect(
            node.upstream, name or endpoint, recorder, headers=credentials(tenant, **options), transport=transport)))
        return recorder
    yield make
    for one in made:
        peers.call(one.close())
        assert one.violations == [] and one.failures == []


def served_by(node, headers=(), **options):
    answer = request(node.proxy, headers=headers, **options)
    return answer.body.decode() if answer.status == 200 else answer.status


def import_tenants(node, tenants):
    """Gives a server with a domain these tenants, {name: settings}, as if it had had them in files."""
    with tempfile.TemporaryDirectory() as folder:
        for name, settings in tenants.items():
            Path(folder, f"{name}.yaml").write_text(json.dumps(settings))
        succeeds("tenants", "import", "--yes", "--upstream.tenants-dir", folder, *node.control)


class Folder:
    def __init__(self, path):
        self.path = path
        path.mkdir()

    def write(self, tenant, more="", name=None):
        """Writes beside and renames, as most tools do. A name that has no key in KEYS gets one of its own."""
        key = KEYS[tenant] if (name or tenant) in KEYS else f"{KEYS[tenant]} for {name}"
        text = f'auth: {{hmac_secret_key: "{key}"}}\npublic: true\n{more}'
        fresh = self.path / f"{name or tenant}.yaml.new"
        fresh.write_text(text)
        fresh.rename(self.path / f"{name or tenant}.yaml")


@pytest.fixture
def folder(tmp_path):
    tmp_path.chmod(0o755)
    return Folder(tmp_path / "tenants")
