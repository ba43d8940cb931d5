"""Many certificate files as a CA issues them, and the CPU time of the server that has them."""

import datetime
import ssl
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from support.certificates import SecureConnection, as_authority

PEM = serialization.Encoding.PEM


def common_name(text):
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text)])


class Shops:
    """The hosts shopN.test. Each has a key's file, and a file with its certificate and the CA's."""

    def __init__(self, folder, count):
        self.folder, self.serials = Path(folder), {}
        self.authority_key = ec.generate_private_key(ec.SECP256R1())
        self.authority = self.sign(as_authority(self.draft("authority", self.authority_key), self.authority_key))
        self.keys = {}
        for number in range(count):
            self.renew(number)

    def draft(self, name, key):
        now = datetime.datetime.now(datetime.timezone.utc)
        start, end = now - datetime.timedelta(days=1), now + datetime.timedelta(days=90)
        return x509.CertificateBuilder(common_name("authority"), common_name(name), key.public_key(), x509.random_serial_number(), start, end)

    def sign(self, draft):
        return draft.sign(self.authority_key, hashes.SHA256())

    def replace(self, name, contents):
        (self.folder / "new").write_bytes(contents)
        (self.folder / "new").rename(self.folder / name)

    def replace_key(self, number):
        key = self.keys[number] = ec.generate_private_key(ec.SECP256R1())
        self.replace(f"shop{number}.key", key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))

    def renew(self, number, aliases=()):
        """The key stays, so the pair is usable at every moment."""
        if number not in self.keys:
            self.replace_key(number)
        host = f"shop{number}.test"
        names = x509.SubjectAlternativeName([x509.DNSName(name) for name in (host, *aliases)])
        certificate = self.sign(self.draft(host, self.keys[number]).add_extension(names, False))
        self.replace(f"shop{number}.pem", certificate.public_bytes(PEM) + self.authority.public_bytes(PEM))
        self.serials[number] = certificate.serial_number

    def config(self, numbers, port="proxy"):
        """The first one is the port's default."""
        first, *others = (self.folder / f"shop{number}" for number in numbers)
        pairs = ", ".join(f'"{path}.pem:{path}.key"' for path in others)
        return f"{port}.tls: {{cert: {first}.pem, key: {first}.key, certs: [{pairs}]}}\n"

    def is_served(self, address, number):
        """Whether a visitor gets the shop's newest certificate."""
        return shown_serial(address, f"shop{number}.test") == self.serials[number]


def visit(address, host):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return SecureConnection(address, context, host, timeout=60)


def shown_serial(address, host):
    with visit(address, host) as client:
        return x509.load_der_x509_certificate(client.socket.getpeercert(True)).serial_number


def loop_seconds(pid):
    """The CPU time of the process's event loop. Unlike the clock, it does not depend on the machine's load."""
    return int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) / 1e9
