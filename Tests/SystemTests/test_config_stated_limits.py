"""A configuration may reach the numbers in docs/limits.md, all at once."""

import json
import subprocess

import pytest

from peer.http1 import request
from programs import BIN, SLOW
from support.reload import changed, configure


@pytest.mark.soak
def test_the_largest_configuration_loads(tmp_path):
    config = {
        "proxy": {
            "routes": [{"host": f"shop{n}.customer.test", "path": "/api", "endpoint_id": "t0/api", "strip_path": True} for n in range(16_384)],
            "ports": [{"bind_addr": f":{20_000 + n}", "endpoint_id": "t0/database"} for n in range(1_024)]},
        "upstream": {"tenants": [{"id": f"t{n}", "public": True, "auth": {"hmac_secret_key": f"the long secret key of the tenant number {n}"}}
                                 for n in range(4_096)]},
        "endpoints": [{"match": f"app{n}", "access": {"allow": ["10.0.0.0/8"]}} for n in range(256)]}
    (tmp_path / "server.yaml").write_text(json.dumps(config))
    done = subprocess.run([BIN / "piko", "server", "check", "--config.path", tmp_path / "server.yaml"], capture_output=True, timeout=120 * SLOW)
    assert done.returncode == 0, done.stderr[-1_000:]


def test_workers_get_thousands_of_values_from_a_large_file(new_node, host):
    """1,024 ports need more than 2,048 values. A list of headers stands in for them, because it binds nothing."""
    def config(page):
        names = [f"x-{n}" for n in range(2_100)]
        proxy = {"error_page": page, "access_log": {"request_headers": {"allow_list": names}}}
        return f"# {'.' * 1_100_000}\n" + json.dumps({"proxy": proxy})

    def page():
        return request(node.proxy, host=host, headers=[("Accept", "text/html")]).body
    node = new_node(workers=1, config=config("first"))
    node.expected_errors.append('"request"')
    assert page() == b"first"
    configure(node, config("second"))
    changed(node, "reload")
    assert page() == b"second"
