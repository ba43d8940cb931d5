"""HTTP/1.1 heads and bodies (RFC 9112)."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import dataclass

from ._base import Error
from ._channel import Channel

HEAD_BYTES_MAX = 256 * 1024
FIELD = re.compile(r"([-!#$%&'*+.^_`|~0-9A-Za-z]+):([^\r\0]*)")
SPACED_FIELD = re.compile(FIELD.pattern.replace("):(", r")[ \t]+:("))
STATUS_LINE = re.compile(r"HTTP/1\.[01] ([0-9]{3})( [^\r]*)?")
REQUEST_LINE = re.compile(r"[!-~]+ [^\0- ]+ HTTP/1\.[01]")
CHUNK_LINE = re.compile(rb"([0-9a-fA-F]{1,16})[ \t]*(;[^\r]*)?")


@dataclass
class Head:
    line: str
    fields: list[tuple[str, str]]

    @classmethod
    async def read(cls, channel: Channel, first_line: re.Pattern[str]) -> Head:
        head = cls((await channel.read_line()).decode("latin-1"), [])
        if not first_line.fullmatch(head.line):
            raise Error("the peer does not speak HTTP/1.1")
        room = HEAD_BYTES_MAX
        while line := await channel.read_line(room):
            room -= len(line)
            field = FIELD.fullmatch(line.decode("latin-1"))
            if not field and first_line is not STATUS_LINE:
                raise Error("a header is malformed")
            if field := field or _sloppy_field(line.decode("latin-1")):
                head.fields.append((field[1], field[2].strip(" \t")))
        return head

    @property
    def status(self) -> int:
        return int(self.line.split(" ")[1])

    @property
    def is_chunked(self) -> bool:
        return self.get("Transfer-Encoding").lower().endswith("chunked")

    @property
    def length(self) -> int | None:
        values = {value.strip() for value in self.get("Content-Length").split(",")}
        if values == {""}:
            return None
        if len(values) > 1 or not re.fullmatch("[0-9]{1,19}", min(values)):
            raise Error("Content-Length is malformed")
        return int(min(values))

    def get(self, name: str) -> str:
        """All values of the field, with commas between them."""
        return ", ".join(value for key, value in self.fields if key.lower() == name.lower())

    def remove(self, name: str) -> None:
        self.fields = [field for field in self.fields if field[0].lower() != name.lower()]

    def replace(self, name: str, value: str) -> None:
        self.remove(name)
        self.fields.append((name, value))

    def __bytes__(self) -> bytes:
        lines = [self.line, *(f"{name}: {value}" for name, value in self.fields), "", ""]
        return "\r\n".join(lines).encode("latin-1")


def _sloppy_field(line: str) -> re.Match[str] | None:
    """The field of a service's line with white space before its colon, or None to drop the line. It follows SloppyLine.swift."""
    field = SPACED_FIELD.fullmatch(line)
    letters = re.sub("[^a-z]", "", (field[1] if field else line).lower())
    # A line that starts with white space would continue another one.
    if re.search(r"contentlength|transferencoding", letters) or re.search(r"^[ \t]|^HTTP/|[\r\0]", line, re.IGNORECASE):
        raise Error("a header is malformed")
    return field


async def body(channel: Channel, head: Head, *, is_request: bool = False) -> AsyncIterator[bytes]:
    """The bytes of the head's body, with their framing. Reads nothing beyond it."""
    if head.is_chunked:
        while size := _chunk_size(await channel.read_line()):
            yield b"%x\r\n" % size
            async for data in _counted(channel, size):
                yield data
            if await channel.read_line():
                raise Error("a chunk is longer than it says")
            yield b"\r\n"
        yield b"0\r\n"
        while trailer := await channel.read_line():
            yield trailer + b"\r\n"
        yield b"\r\n"
    elif is_request or head.length is not None:
        async for data in _counted(channel, head.length or 0):
            yield data
    else:
        while data := await channel.read():
            yield data


def _chunk_size(line: bytes) -> int:
    match = CHUNK_LINE.fullmatch(line)
    if not match:
        raise Error("a chunk is malformed")
    return int(match[1], 16)


async def _counted(channel: Channel, count: int) -> AsyncIterator[bytes]:
    while count:
        data = await channel.read_some(count)
        count -= len(data)
        yield data
