"""A SOCKS5 proxy for tests (RFC 1928 and 1929). Like `ConnectProxy`, it connects to this machine, whatever name it is asked for."""

import ipaddress

from peer.connect_proxy import ConnectProxy


async def read_field(reader):
    (length,) = await reader.readexactly(1)
    return await reader.readexactly(length)


async def read_target(reader):
    version, command, reserved, kind = await reader.readexactly(4)
    assert (version, command, reserved) == (5, 1, 0)
    if kind == 3:
        host = (await read_field(reader)).decode()
    elif kind == 1:
        host = ipaddress.IPv4Address(await reader.readexactly(4))
    else:
        host = f"[{ipaddress.IPv6Address(await reader.readexactly(16))}]"
    return f"{host}:{int.from_bytes(await reader.readexactly(2), 'big')}"


class SocksProxy(ConnectProxy):
    """`answers` replace the replies to CONNECT. `logins` has each "user:password" that it was shown."""

    SCHEME = "socks5"
    OPENED = b"\x05\x00\x00\x01" + bytes(6)
    UNREACHABLE = b"\x05\x05\x00\x01" + bytes(6)

    def __init__(self, credentials=None, answers=()):
        super().__init__(credentials, answers)
        self.logins = []

    async def _answer(self, reader, writer):
        if not await self._admits(reader, writer):
            return
        target = await read_target(reader)
        self.targets.append(target)
        if not self.answers:
            await self._tunnel(reader, writer, target)
        elif (answer := self.answers.pop(0)) is None:
            await reader.read()
        else:
            writer.write(answer)

    async def _admits(self, reader, writer):
        assert await reader.readexactly(1) == b"\x05"
        method = 0 if self.credentials is None else 2
        if method not in await read_field(reader):
            writer.write(b"\x05\xff")
            return False
        writer.write(bytes([5, method]))
        if self.credentials is None:
            return True
        assert await reader.readexactly(1) == b"\x01"
        user, password = await read_field(reader), await read_field(reader)
        login = f"{user.decode()}:{password.decode()}"
        self.logins.append(login)
        writer.write(b"\x01\x00" if login == self.credentials else b"\x01\x01")
        return login == self.credentials
