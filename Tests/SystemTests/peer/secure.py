"""An address that carries its own TLS settings, so that a test reads the same with and without TLS."""

import ssl


class SecureAddress(tuple):
    def __new__(cls, address, authority):
        self = super().__new__(cls, address)
        self.authority = authority
        self.context = ssl.create_default_context(cafile=authority)
        return self


def context_of(address):
    return getattr(address, "context", None)


def like(model, address):
    """The address, with TLS if `model` has it."""
    return SecureAddress(address, model.authority) if context_of(model) else address


def connect_flags(address):
    """The flags with which an agent or `forward` reaches the address."""
    if context_of(address):
        return ["--connect.url", f"https://{address[0]}:{address[1]}", "--connect.tls.root-cas", address.authority]
    return ["--connect.url", f"http://{address[0]}:{address[1]}"]
