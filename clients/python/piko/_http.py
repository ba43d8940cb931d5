"""HTTP/1.1 heads and bodies (RFC 9112)."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Iterable, Sequence
from typing import Callable

from ._base import Error
from ._channel import Channel

HEAD_BYTES_MAX = 256 * 1024
NAME = r"[-!#$%&'*+.^_`|~0-9A-Za-z]+"
# The value lacks the white space around it.
FIELD = re.compile(rf"^({NAME}):[ \t]*(.*[^ \t\n]|)[ \t]*$", re.MULTILINE)
SPACED_FIELD = re.compile(rf"({NAME})[ \t]+:(.*)")
STATUS_LINE = re.compile(r"HTTP/1\.[01] ([0-9]{3})( [^\r]*)?")
REQUEST_LINE = re.compile(r"[!-~]+ [^\0- ]+ HTTP/1\.[01]")
# A repeated field must have the same value.
LENGTH = re.compile(r"([0-9]{1,19})(?:[ \t]*,[ \t]*\1)*")
CHUNK_LINE = re.compile(rb"([0-9a-fA-F]{1,16})[ \t]*(;[^\r]*)?")

Write = Callable[[bytes], Awaitable[None]]


class Head:
    def __init__(self, line: str, fields: Iterable[tuple[str, str]]) -> None:
        self.line = line
        # A request has 0.
        self.status = int(found[1]) if (found := STATUS_LINE.match(line)) else 0
        self.set_fields(fields)

    @classmethod
    async def read(cls, channel: Channel, first_line: re.Pattern[str]) -> Head:
        line = (await channel.read_line()).decode("latin-1")
        if not first_line.fullmatch(line):
            raise Error("the peer does not speak HTTP/1.1")
        text = (await channel.read_paragraph(HEAD_BYTES_MAX)).decode("latin-1").replace("\r\n", "\n")
        if "\r" in text or "\0" in text:
            raise Error("a header is malformed")
        fields = FIELD.findall(text)
        if len(fields) < text.count("\n"):
            if first_line is not STATUS_LINE:
                raise Error("a header is malformed")
            fields = FIELD.findall("\n".join(map(_mended, text.split("\n"))))
        return cls(line, fields)

    @property
    def fields(self) -> Sequence[tuple[str, str]]:
        return self._fields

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
        return self._values.get(name.lower(), "")

    def has(self, name: str) -> bool:
        return name.lower() in self._values

    def copy(self) -> Head:
        head = Head(self.line, ())
        head._fields = self._fields.copy()
        head._values = self._values.copy()
        return head

    def set_fields(self, fields: Iterable[tuple[str, str]]) -> None:
        self._fields = list(fields)
        # By lower-case name.
        self._values: dict[str, str] = {}
        self._index(self._fields)

    def add(self, name: str, value: str) -> None:
        self._fields.append((name, value))
        self._index([(name, value)])

    def remove(self, name: str) -> None:
        key = name.lower()
        if key in self._values:
            del self._values[key]
            self._fields = [field for field in self._fields if field[0].lower() != key]

    def replace(self, name: str, value: str) -> None:
        self.remove(name)
        self.add(name, value)

    def _index(self, fields: list[tuple[str, str]]) -> None:
        values = self._values
        for name, value in fields:
            key = name.lower()
            values[key] = f"{values[key]}, {value}" if key in values else value

    def __bytes__(self) -> bytes:
        lines = [self.line, *map(": ".join, self._fields), "", ""]
        return "\r\n".join(lines).encode("latin-1")


def _mended(line: str) -> str:
    """A service's line without white space before its colon, or nothing to drop the line. It follows SloppyLine.swift."""
    if FIELD.match(line):
        return line
    field = SPACED_FIELD.fullmatch(line)
    letters = re.sub("[^a-z]", "", (field[1] if field else line).lower())
    # A line that starts with white space would continue another one.
    if re.search(r"contentlength|transferencoding", letters) or re.search(r"^[ \t]|^HTTP/", line, re.IGNORECASE):
        raise Error("a header is malformed")
    return f"{field[1]}:{field[2]}" if field else ""


async def copy_body(channel: Channel, head: Head, write: Write, *, is_request: bool = False) -> None:
    """Writes the bytes of the head's body, with their framing. Reads nothing beyond it."""
    if head.is_chunked:
        while size := _chunk_size(await channel.read_line()):
            await write(b"%x\r\n" % size)
            await _copy_counted(channel, size, write)
            if await channel.read_line():
                raise Error("a chunk is longer than it says")
            await write(b"\r\n")
        await write(b"0\r\n")
        while trailer := await channel.read_line():
            await write(trailer + b"\r\n")
        await write(b"\r\n")
    elif (length := head.length) is not None:
        await _copy_counted(channel, length, write)
    elif not is_request:
        while data := await channel.read():
            await write(data)


def _chunk_size(line: bytes) -> int:
    match = CHUNK_LINE.fullmatch(line)
    if not match:
        raise Error("a chunk is malformed")
    return int(match[1], 16)


async def _copy_counted(channel: Channel, count: int, write: Write) -> None:
    while count:
        data = await channel.read_some(count)
        count -= len(data)
        await write(data)
