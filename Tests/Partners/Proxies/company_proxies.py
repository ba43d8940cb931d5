"""The proxies of customers' networks. Each function writes its files into the folder, and says how to start and use the proxy."""

from dataclasses import dataclass
from pathlib import Path

import namespaces

PORT = 3128


@dataclass
class Proxy:
    command: list
    scheme: str = "http"
    # The company's CA, if the proxy inspects TLS. The file may appear only when the proxy starts.
    authority: Path | None = None
    # Otherwise no agent behind it can leave a stopped node.
    tries_every_address: bool = True


def squid(folder, trusted, options="", lines=()):
    settings = [
        f"http_port {PORT} {options}",
        "pid_filename none",
        f"cache_log {folder}/cache.log",
        f"access_log stdio:{folder}/access.log",
        "pinger_enable off",
        "max_filedescriptors 4096",
        "shutdown_lifetime 0 seconds",
        "visible_hostname proxy",
        *lines,
        "http_access allow all",
    ]
    (folder / "squid.conf").write_text("\n".join(settings) + "\n")
    return Proxy(["squid", "-N", "-f", folder / "squid.conf"])


def inspecting_squid(folder, trusted):
    key, authority = folder / "company.key", folder / "company.crt"
    namespaces.run("openssl", *"req -x509 -newkey rsa:2048 -nodes -subj /CN=Company".split(), "-keyout", key, "-out", authority)
    lines = [
        "sslcrtd_program /usr/lib/squid/security_file_certgen",
        "acl first_step at_step SslBump1",
        "ssl_bump peek first_step",
        "ssl_bump bump all",
        f"tls_outgoing_options cafile={trusted}",
        "http_upgrade_request_protocols websocket allow all",
    ]
    key.chmod(0o644)
    proxy = squid(folder, trusted, f"ssl-bump tls-cert={authority} tls-key={key}", lines)
    return Proxy(proxy.command, authority=authority)


def mitmproxy(folder, trusted):
    options = ["--set", f"confdir={folder}", "--set", f"ssl_verify_upstream_trusted_ca={trusted}"]
    return Proxy(["mitmdump", "--quiet", "--listen-port", PORT, *options], authority=folder / "mitmproxy-ca-cert.pem")


def dante(folder, trusted):
    settings = [
        "logoutput: stderr",
        f"internal: eth port = {PORT}",
        "external: eth",
        "clientmethod: none",
        "socksmethod: none",
        "user.privileged: root",
        "user.unprivileged: nobody",
        "client pass { from: 0.0.0.0/0 to: 0.0.0.0/0 }",
        "socks pass { from: 0.0.0.0/0 to: 0.0.0.0/0 command: connect }",
    ]
    (folder / "danted.conf").write_text("\n".join(settings) + "\n")
    return Proxy(["danted", "-f", folder / "danted.conf", "-p", folder / "danted.pid"], scheme="socks5", tries_every_address=False)


PROXIES = {"squid": squid, "inspection": inspecting_squid, "mitmproxy": mitmproxy, "dante": dante}
