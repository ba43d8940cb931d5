"""The recipe of docs/gateways.md for a machine whose port 443 is taken: piko server runs behind Caddy or nginx, beside another site."""

import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
from gateway_site import AUTHORITY, DOMAIN, EXAMPLES, PATIENCE, GatewaySite

from peer.http1 import Connection, wait_until
from programs import BIN, ROOT, address_of
from support.domain import own_certificate, piko, succeeds

pytestmark = pytest.mark.skipif(not AUTHORITY, reason="script/check gateways builds the network")
RECIPE = (ROOT / "docs/gateways.md").read_text().split("## One machine")[1]
KEY = "/run/gateway.key"
VISITOR = "10.0.0.100"
OTHER_SITE = "www.example.com"
TLS_LINE = re.compile(r"^\s*tls .*", re.M)
CADDY_SITE = """{
    local_certs
    skip_install_trust
}
www.example.com {
    tls /etc/ssl/private/piko.pem /etc/ssl/private/piko.pem
    respond "the other site"
}
"""
NGINX_SITE = """server {
    listen 443 ssl;
    # Its visitors use another name, and reach it as the default site.
    server_name example.com;
    ssl_certificate /etc/ssl/private/piko.pem;
    ssl_certificate_key /etc/ssl/private/piko.pem;
    return 200 "the other site";
}
"""


def block(language):
    return re.search(f"```{language}\n(.*?)```", RECIPE, re.S)[1].replace("\\\n", " ")


def run_hook(site, certificate):
    """Runs the manual's hook in the site's folders. The group nogroup stands in for caddy.

    Caddy's hook runs cd, install and caddy reload. nginx's runs cd, umask 077, cat and nginx -s reload.
    """
    shutil.copy(certificate, site.folder / "fullchain.pem")
    shutil.copy(KEY, site.folder / "privkey.pem")
    (hook,) = (text for text in re.findall("```sh\n(#!.*?)```", RECIPE, re.S) if site.name in text)
    hook = hook.replace(f"/etc/letsencrypt/live/{DOMAIN}", str(site.folder)).replace("/etc/caddy", str(site.files))
    subprocess.run(["sh", "-ec", hook.replace("-g caddy", "-g nogroup")], check=True, timeout=PATIENCE)
    if site.name == "caddy":
        subprocess.run(["cat", "piko.crt", "piko.key"], cwd=site.files, user="nobody", group="nogroup", check=True, capture_output=True)


def check_renewal(site):
    shared = Path("/etc/ssl/private/piko.pem")
    site.callback(shared.write_bytes, shared.read_bytes())
    renewed = site.folder / "renewed.crt"
    names = ["-subj", "/CN=renewed", "-addext", f"subjectAltName=DNS:{DOMAIN},DNS:*.{DOMAIN}"]
    subprocess.run(["openssl", "req", "-x509", "-key", KEY, "-out", renewed, *names], check=True)
    run_hook(site, renewed)
    visit = ["curl", "--fail", "--cacert", renewed, f"https://ada.{DOMAIN}"]
    wait_until(lambda: subprocess.run(visit, capture_output=True).returncode == 0, PATIENCE, site.gateway.tail)


def prepare_caddy(site):
    """Configures the other site. Returns the CA, and the file and text that add Piko."""
    file = site.files / "Caddyfile"
    file.write_text(CADDY_SITE)
    return AUTHORITY, file, CADDY_SITE + (EXAMPLES / "one-machine.Caddyfile").read_text().replace("/etc/caddy", str(site.files))


def prepare_caddy_without_wildcard(site):
    _, file, text = prepare_caddy(site)
    file.write_text(TLS_LINE.sub("", CADDY_SITE))
    authority = site.folder / ".local/share/caddy/pki/authorities/local/root.crt"
    return authority, file, TLS_LINE.sub("", text).replace(f"*.{DOMAIN}", f"forward.{DOMAIN}, ada.{DOMAIN}")


def prepare_nginx(site):
    file = Path(re.search("`(/etc/nginx/.*?)`", RECIPE)[1])
    example = file.read_text()
    site.callback(file.write_text, example)
    file.unlink()
    other = Path("/etc/nginx/sites-enabled", OTHER_SITE)
    other.write_text(NGINX_SITE)
    site.callback(other.unlink)
    return AUTHORITY, file, re.sub(r"(?m)(^upstream .*\n)+", block("text"), example)


@pytest.mark.parametrize("name, prepare", [("caddy", prepare_caddy), ("caddy", prepare_caddy_without_wildcard), ("nginx", prepare_nginx)])
def test_piko_runs_beside_another_site(tmp_path, name, prepare):
    with GatewaySite(tmp_path) as site:
        authority, file, text = prepare(site)

        def visit(host):
            words = ["curl", "--cacert", authority, "--interface", VISITOR, "-H", "X-Forwarded-For: 192.0.2.9", f"https://{host}"]
            return subprocess.run(words, capture_output=True, text=True, timeout=PATIENCE).stdout

        site.name = name
        site.gateway = site.run_gateway()
        wait_until(lambda: visit(OTHER_SITE) == "the other site", PATIENCE, site.gateway.tail)
        local = ["--server.state-dir", tmp_path / "state", *site.control(1)]
        assert "docs/gateways.md#one-machine" in piko("server", "--domain", DOMAIN, *own_certificate(), *local).stderr

        site.start(BIN / "piko", *shlex.split(block("sh"))[1:], *local).wait_log("server ready", PATIENCE)
        file.write_text(text)
        has_hook = prepare is not prepare_caddy_without_wildcard
        if has_hook:
            run_hook(site, AUTHORITY)
        else:
            site.reload_gateway()
        login = succeeds("users", "invite", "ada", *site.control(1)).split()[1:]
        wait_until(lambda: site.laptop.run(*login, "--ca", authority).returncode == 0, 60, site.gateway.tail, every=1, slowest=1)

        site.start(BIN / "piko-demo-service", "--listen", "127.0.0.1:3000")
        agent = site.laptop.share("http", "ada", 3000)
        assert agent.wait_log("public address")["url"] == f"https://ada.{DOMAIN}"
        wait_until(lambda: "demo service" in visit(f"ada.{DOMAIN}"), PATIENCE, agent.tail)
        assert f"x-forwarded-for: {VISITOR}" in visit(f"ada.{DOMAIN}")
        assert visit(OTHER_SITE) == "the other site"
        with Connection((VISITOR, 80)) as client:
            assert client.request(target="/a?b", host=f"ada.{DOMAIN}").get("location") == f"https://ada.{DOMAIN}/a?b"

        site.laptop.share("tcp", "ada-db", 3000)
        forward = site.laptop.start("connect", "ada-db", "127.0.0.1:0")
        with Connection(address_of(forward.wait_log("listening")["addr"])) as client:
            assert client.request(host="localhost").status == 200
        if has_hook:
            check_renewal(site)
