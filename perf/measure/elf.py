"""Repairs the program headers of a 64-bit program that BOLT has rewritten.

BOLT moves them into a new segment, whose file offset `strip` later changes. Linux before 5.18 then can't start the program. So the
headers go back to the start of the file, where the linker has left a spare one (`layoutLinking` in Package.swift).
"""

import struct
from typing import NamedTuple

from .processes import Failure

HEADER = struct.Struct("<IIQQQQQQ")
TABLE_OFFSET_AT, COUNT_AT, USUAL_OFFSET = 32, 56, 64
PT_PHDR, PT_OPENBSD_WXNEEDED = 6, 0x65A3DBE7


class Segment(NamedTuple):
    kind: int
    flags: int
    offset: int
    address: int
    physical_address: int
    file_size: int
    memory_size: int
    alignment: int


def segments(program: bytes) -> list[Segment]:
    (offset,) = struct.unpack_from("<Q", program, TABLE_OFFSET_AT)
    (count,) = struct.unpack_from("<H", program, COUNT_AT)
    return [Segment(*HEADER.unpack_from(program, offset + index * HEADER.size)) for index in range(count)]


def with_headers_in_front(rewritten: bytes, original: bytes) -> bytes:
    before = segments(original)
    table = [segment for segment in before if segment.kind == PT_PHDR]
    table += [segment for segment in segments(rewritten) if segment.kind not in (PT_PHDR, PT_OPENBSD_WXNEEDED)]
    if len(table) != len(before):
        raise Failure(f"the new program has {len(table)} program headers, and room for {len(before)}; use script/release --no-layout")
    program = bytearray(rewritten)
    struct.pack_into("<Q", program, TABLE_OFFSET_AT, USUAL_OFFSET)
    struct.pack_into("<H", program, COUNT_AT, len(table))
    for index, segment in enumerate(table):
        HEADER.pack_into(program, USUAL_OFFSET + index * HEADER.size, *segment)
    return bytes(program)
