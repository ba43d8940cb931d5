"""The smallest, largest and oddest values to offer a key. `piko … check` decides which of them it accepts.

Addresses stay on loopback, and no text is a path that leaves the current folder.
"""

import re
from dataclasses import dataclass
from typing import Callable

from extremes.keys import GATES, SECRET, SERVICE, File, Key
from extremes.trial import public_key

LARGEST = 2**63 - 1
TEXTS = ["a", "a,b", "web,web.calm.test=web", ", ,", "a=b&c=%2C+d", "\"a\" 'b' \\", "#a: [b] {c} $d *", "Привет名前مرحبا🙂", "\u0301a\u00a0",
         "a\r\nb\x00\x1b\u202e"]
SECRETS = ["\u00a0" * 16, f"\u00a0{SECRET[:31]}", "\ufeff" + (SECRET * 8)[:256], f"{SECRET}, ,"]
ADDRESSES = [":1", "127.0.0.1:0", "[::1]:65535", "localhost:65534"]
URLS = ["http://127.0.0.1:1", "https://[::1]:65535/a,b=c&'d'", f"http://{SERVICE}/%00"]
HOSTS = ["localhost", "A_-.b.TEST", "xn--bcher-kva.test", "*.a.test"]

# More values for the first pattern that matches "PATH PLACEHOLDER".
SHAPED = [
    (r"^events\.secret ", ["whsec_" + "A" * 32, "+/" * 42]),
    (r"server\.user", ["0:0", "4294967294:4294967294", "4294967295", "4294967296", "-1"]),
    (r"\.rsa_public_key ", [public_key("rsa"), public_key("rsa").replace("\n", "\r\n")]),
    (r"\.ecdsa_public_key ", [public_key("ecdsa"), "a,b=名前\n" + public_key("ecdsa")]),
    (r"login\.provider |jwt\.issuer ", ["work"]),
    (r"public_url", ["https://*.a.test:65535", "http://a.test/a,b=*"]),
    (r"jwks\.endpoint", [*URLS, File("keys,=.json", form="file://{}")]),
    (r"issuer URL", URLS),
    (r"proxy_url ", ["none", "http://a%2Cb:%00%22@127.0.0.1:1", f"http://{SERVICE}"]),
    (r"email.* (EMAIL|ADDRESS)", ["a+b='c'@a.test", "a,b@a.test", "имя@a.test"]),
    (r"\.set HEADER", ["A:", "A: a,b=\"c\"&%2C", "A: 名前\u00a0"]),
    (r"(health\.path|public_paths|except_paths|\.0\.(forward_auth\.)?path) ", ["/", "/a,b=c&'d'", "/a'b\"&+", "/名前/", "/a/*"]),
    (r"rules\.0\.token", ["required"]),
    (r"max_visitor_rate ", ["1000/m", "1000000/m", "1000001/m"]),
    (r"cors_origins ", ["*", "https://*.*.a.test:65535", "app://[::1]"]),
    (r"\.match ", ["*", "*w*e*b*"]),
    (r"eab\.hmac_key ", ["AA", "_-_-"]),
    (r"congestion_control", ["reno"]),
    (r"control\.allow_addrs", ["0.0.0.0/0:1-65535", "[::1]:65535"]),
    (r" USER:PASSWORD", ["a:b", "名前:a,b:\"c\""]),
    (r" NAME=VALUE", ["a=", "a=b,c=\"d\"", "a=名前"]),
    (r" CERT:KEY", [File("pair = \"名前\"", form="{0}:{0}")]),
    (r" BLOCK", ["255.255.255.255", "128.0.0.0/1", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff/128", "::ffff:10.0.0.0/104"]),
    (r" PORTS", ["1", "1-65535", "65535"]),
    (r" NUMBER\|any", ["1", "65535", "any"]),
    (r" (ADDRESS|HOST\[:PORT\])", ADDRESSES),
    (r" ADDR$", [*ADDRESSES, *URLS, f"h2c://{SERVICE}", File("a,b=名前.sock", form="unix:{}")]),
    (r" URL", URLS),
    (r" (HOST|DOMAIN|NAME)$", HOSTS),
    (r" (SECRET|KEY)$", SECRETS),
]
# Text of a given length, and the item with a given number, for the first pattern that matches.
LONG = [
    (r"public_url", lambda size: "http://*.a.test/".ljust(size, "a")),
    (r"(jwks\.endpoint .*| URL.*| ADDR)$", lambda size: f"http://{SERVICE}/".ljust(size, "a")),
    (r"\.set HEADER", lambda size: "A: ".ljust(size, "a")),
    (r"path(s)? ", lambda size: "/".ljust(size, "a")),
    (r" (USER:PASSWORD)", lambda size: "a:".ljust(size, "a")),
    (r" (NAME=VALUE)", lambda size: "a=".ljust(size, "a")),
    (r" EMAIL", lambda size: "@a.test".rjust(size, "a")),
    (r"host | (HOST.*|DOMAIN|NAME)$", lambda size: (("a" * 62 + ".") * (size // 63 + 1))[:size - 1] + "a"),
    (r"", lambda size: (SECRET * (size // len(SECRET) + 1))[:size]),
]
NUMBERED = [
    (r" BLOCK", lambda number: f"10.{number // 256}.{number % 256}.0/24"),
    (r" PORTS", lambda number: str(20000 + number)),
    (r" (SECRET|KEY)$", lambda number: f"{SECRET}{number}"),
    (r" URL| HOST\[", None),
    (r" NAME=VALUE", lambda number: f"a{number}=b"),
    (r" EMAIL", lambda number: f"a{number}@a.test"),
    (r"\.set HEADER", lambda number: f"A{number}: b"),
    (r" PATH", lambda number: f"/a{number}"),
    (r" (HOST|DOMAIN|NAME)$", lambda number: f"a{number}.test"),
    (r"", lambda number: f"a{number}"),
]


@dataclass
class Case:
    """A value for a key. If `check` refuses it, `nearer` turns the refusal into other values to try."""

    key: Key
    value: object
    nearer: Callable[[str], list] = lambda refusal: []
    # Whether the value leaves so little room that a request may fail.
    is_tight: bool = False

    @property
    def may_refuse(self):
        return self.is_tight or bool(GATES.search(self.key.path))

    def __repr__(self):
        text = repr(self.value)
        return f"{self.key.path}: {text if len(text) < 100 else f'{text[:70]}… ({len(text)})'}"


def bound(refusal, end):
    """One end of the range that a refusal names, in a list."""
    found = re.search(r"(?:between|within) (\S+) (?:and|to) ([\d.]+(?: days|\w*))", refusal)
    return [found[end].replace(" days", "d")] if found else []


def numbers(key):
    def parsed(texts):
        return [float(text) if "." in text else int(text) for text in texts]
    if key.path == "server.workers":      # the real maximum would exhaust the machine
        return [Case(key, count) for count in (0, 1, 9)]
    return [Case(key, -1, lambda refusal: parsed(bound(refusal, 1)) + [0, 1], is_tight=True), Case(key, 1, is_tight=True), Case(key, 0.0001),
            Case(key, LARGEST, lambda refusal: parsed(bound(refusal, 2)) + [999_999_999, 1000, 1])]


def durations(key):
    return [Case(key, f"-{LARGEST + 1}ns", lambda refusal: bound(refusal, 1) + ["0s"]), Case(key, "1ns", is_tight=True),
            Case(key, f"{LARGEST}ns", lambda refusal: bound(refusal, 2))]


def largest(key, make, sizes):
    """The first size that is accepted. A refusal often names the limit; the key may have an item or two already."""
    def nearer(refusal):
        named = [int(number.replace(",", "")) for number in re.findall(r"(?:than|most|to) (\d[\d,]*)", refusal)]
        return [make(size) for size in [*(size - less for size in named if 2 < size < sizes[0] for less in range(3)), *sizes[1:]]]
    # The longest audience fits into no token, and the service refuses the longest path.
    return Case(key, make(sizes[0]), nearer, is_tight=key.path.endswith((".audience", "auth.issuer", "health.path")))


def cases(key):
    """All cases of a key."""
    name = f"{key.path} {key.placeholder}"

    def first(table):
        return next((entry for pattern, entry in table if re.search(pattern, name)), None)

    def item(value):
        return [value] if key.is_list else value
    shaped = first(SHAPED) or []
    if key.placeholder == "BOOL":
        return [Case(key, True), Case(key, False)]
    if key.placeholder in ("NUMBER", "DURATION"):
        return numbers(key) if key.placeholder == "NUMBER" else durations(key)
    if "|" in key.placeholder:
        return [Case(key, item(word)) for word in shaped or key.placeholder.split("|")]
    if key.placeholder in ("FILE", "FOLDER", "DIR", "PATH") and not shaped:
        files = [File(f"{key.path[-12:]},= \"名前\""), File(key.path.rjust(255, "a"))]
        if re.search(r"(secret|secret_key|fleet\.key|login\.key|page)_files?$", key.path):
            files += [File(f"{key.path}{place}", text) for place, text in enumerate([*SECRETS, SECRET.ljust(65536, "a")])]
        return [Case(key, item(file)) for file in files]
    found = [Case(key, item(value)) for value in shaped]
    if key.placeholder not in ("BLOCK", "PORTS", "ADDRESS", "ADDR", "URL", "CERT:KEY"):
        found += [Case(key, item(text)) for text in TEXTS]
    found.append(largest(key, lambda size: item(first(LONG)(size)), [65536, 8192, 1024, 255, 253, 240, 128, 63, 15]))
    if key.is_list and (numbered := first(NUMBERED)):
        found.append(largest(key, lambda count: [numbered(number) for number in range(count)], [1900, 1000, 250, 30, 6]))
    return found


# Values for the claims of a token, by their paths in it. None of them may end a process, whether the token is accepted or not.
NUMBERS = [0, 1, -1, 2**31, 2**32 - 2, 2**32 - 1, 2**32, LARGEST, 2**64, -LARGEST - 1, 0.5, 1e308, "1", None]
TIMES = [*NUMBERS, 253402300799, 253402300798.5, 18446744074, 9223372037]
CLAIM_TEXTS = ["", *TEXTS, "\ud800", "名" * 1500, "\x01" * 900]


def claim_values(name):
    if name in ("exp", "nbf", "iat"):
        return TIMES
    if "max_" in name:
        return NUMBERS
    if name in ("iss", "sub", "jti"):
        return CLAIM_TEXTS
    lists = [[], ["*"], ["any"], ["1-65535"], [0, 65535, 65536, -1], ["65535-1"], ["*", *CLAIM_TEXTS[:-3]], ["*", *["1"] * 1000]]
    return [*lists, True, "a,b", {}]
