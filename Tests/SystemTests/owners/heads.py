"""Reads a few fields of an HTTP head. The strict parser of the other tests would take much of a history's time."""

import re

FIELDS = re.compile(r"\n(host|connection|content-length|location|x-secret|x-owner|x-endpoint|x-received): *([^\r]*)", re.IGNORECASE)


class Head:
    def __init__(self, data: bytes) -> None:
        self.text = data.decode("latin-1")
        self.fields = {name.lower(): value for name, value in FIELDS.findall(self.text)}

    @property
    def target(self) -> str:
        return self.text.split(" ", 2)[1]

    @property
    def status(self) -> int:
        return int(self.target)

    @property
    def cookies(self) -> list[tuple[str, str]]:
        return re.findall(r"\nset-cookie: *([^=]+)=([^;\r]*)", self.text, re.IGNORECASE)

    @property
    def cookie_domains(self) -> tuple[str, ...]:
        return tuple(re.findall(r"; Domain=([^\r]*)", self.text))
