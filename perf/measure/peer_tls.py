"""The same TLS for every peer: version 1.3, AES-128-GCM and one P-256 certificate, which the connecting hop verifies."""

import json
import subprocess
from pathlib import Path

SYSTEM_CAS = Path("/etc/ssl/certs/ca-certificates.crt")
CIPHER = "TLS_AES_128_GCM_SHA256"


def make_certificate(folder: Path) -> Path:
    """Makes a certificate for localhost, the domain piko.localhost and 127.0.0.1, unless it exists. Its key is in the same file."""
    path = folder / "hop.pem"
    if not path.exists():
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 30 -subj /CN=localhost".split()
        command += ["-addext", "subjectAltName=DNS:localhost,DNS:piko.localhost,DNS:*.piko.localhost,IP:127.0.0.1", "-keyout", "-"]
        path.write_bytes(subprocess.run(command, check=True, capture_output=True).stdout)
    return path


def system_bundle(certificate: Path) -> Path:
    """A copy of the system's CAs that also has the certificate."""
    bundle = certificate.with_name("bundle.pem")
    bundle.write_text(SYSTEM_CAS.read_text() + certificate.read_text())
    return bundle


def system_trusting(certificate: Path) -> list[str]:
    """The variables of a system that has the certificate among its CAs, in its bundle and in its hashed folder."""
    folder = certificate.with_name("hashed")
    folder.mkdir(exist_ok=True)
    (folder / "own.pem").write_text(certificate.read_text())
    subprocess.run(["openssl", "rehash", folder], check=True)
    return [f"SSL_CERT_FILE={system_bundle(certificate)}", f"SSL_CERT_DIR={folder}"]


def envoy_socket(kind: str, context: dict[str, object]) -> str:
    """Envoy's TLS 1.3 ciphers are fixed. As a client, it offers AES-128-GCM first."""
    versions = {"tls_minimum_protocol_version": "TLSv1_3", "tls_maximum_protocol_version": "TLSv1_3"}
    config = {
        "@type": f"type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.{kind}TlsContext",
        "common_tls_context": {"tls_params": versions, **context},
    }
    return json.dumps({"name": "envoy.transport_sockets.tls", "typed_config": config})


def accepting(program: str, certificate: Path) -> str:
    """The text for {accept_tls} in a peer's configuration."""
    file = {"filename": str(certificate)}
    return {
        "haproxy": f"ssl crt {certificate} ssl-min-ver TLSv1.3 ciphersuites {CIPHER}",
        "nginx": f"ssl; ssl_certificate {certificate}; ssl_certificate_key {certificate}; ssl_protocols TLSv1.3; "
        f"ssl_conf_command Ciphersuites {CIPHER}",
        "envoy": envoy_socket("Downstream", {"tls_certificates": [{"certificate_chain": file, "private_key": file}]}),
    }[program]


def connecting(program: str, certificate: Path) -> str:
    """The text for {connect_tls} in a peer's configuration."""
    return {
        "haproxy": f"ssl ca-file {certificate} verifyhost localhost",
        "nginx": f"proxy_ssl_protocols TLSv1.3; proxy_ssl_verify on; proxy_ssl_name localhost; proxy_ssl_trusted_certificate {certificate};",
        "envoy": envoy_socket("Upstream", {"validation_context": {"trusted_ca": {"filename": str(certificate)}}}),
    }[program]
