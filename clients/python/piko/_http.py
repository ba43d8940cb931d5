"""HTTP/1.1 heads and bodies (RFC 9112)."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator

from ._base import Error
from ._channel import Channel

HEAD_BYTES_MAX = 256 * 1024
FIELD = re.compile(r"([-!#$%&'*+.^_`|~0-9A-Za-z]+):([^\r\0]*)")
SPACED_FIELD = re.compile(FIELD.pattern.replace("):(", r")[ \t]+:("))
STATUS_LINE = re.compile(r"HTTP/1\.[01] ([0-9]{3})( [^\r]*)?")
REQUEST_LINE = re.compile(r"[!-~]+ [^\0- ]+ HTTP/1\.[01]")
# A repeated field must have the same value.
LENGTH = re.compile(r"([0-9]{1,19})(?:[ \t]*,[ \t]*\1)*")
CHUNK_LINE = re.compile(rb"([0-9a-fA-F]{1,16})[ \t]*(;[^\r]*)?")


class Head:
    def __init__(self, line: str, fields: list[tuple[str, str]]) -> None:
        self.line = line
        self.fields = fields
        # The values by lower-case name, and the fields that they were taken from.
        self._values: dict[str, str] = {}
        self._indexed: list[tuple[str, str]] = []

    @classmethod
    async def read(cls, channel: Channel, first_line: re.Pattern[str]) -> Head:
        head = cls((await channel.read_line()).decode("latin-1"), [])
        if not first_line.fullmatch(head.line):
            raise Error("the peer does not speak HTTP/1.1")
        for line in (await channel.read_paragraph(HEAD_BYTES_MAX)).decode("latin-1").replace("\r\n", "\n").split("\n")[:-1]:
            field = FIELD.fullmatch(line)
            if not field and first_line is not STATUS_LINE:
                raise Error("a header is malformed")
            if field := field or _sloppy_field(line):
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
        text = self.get("Content-Length")
        if not text.strip(", \t"):
            return None
        if not (match := LENGTH.fullmatch(text)):
            raise Error("Content-Length is malformed")
        return int(match[1])

    def get(self, name: str) -> str:
        """All values of the field, with commas between them."""
        return self._index().get(name.lower(), "")

    def has(self, name: str) -> bool:
        return name.lower() in self._index()

    def copy(self) -> Head:
        head = Head(self.line, self.fields.copy())
        head._values, head._indexed = self._values, self._indexed
        return head

    def _index(self) -> dict[str, str]:
        if self._indexed != self.fields:
            self._indexed = self.fields.copy()
            values: dict[str, str] = {}
            for name, value in self.fields:
                key = name.lower()
                values[key] = f"{values[key]}, {value}" if key in values else value
            self._values = values
        return self._values

    def remove(self, name: str) -> None:
        if self.has(name):
            name = name.lower()
            self.fields = [field for field in self.fields if field[0].lower() != name]

    def replace(self, name: str, value: str) -> None:
        self.remove(name)
        self.fields.append((name, value))

    def __bytes__(self) -> bytes:
        lines = [self.line, *map(": ".join, self.fields), "", ""]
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
