"""Shared folders and files: validators, links that change, single-page applications and the listing."""

import ctypes
import errno
import os
import re
import struct

import pytest

from peer.http1 import request
from programs import LIBC
from support.domain import piko
from support.logins import PAGE
from support.ports import free_port

pytestmark = pytest.mark.parametrize("transport", ["direct"])
MOMENT, DATE = 784_111_777, "Sun, 06 Nov 1994 08:49:37 GMT"


@pytest.fixture
def write(tmp_path):
    """Writes files that hold their own names."""
    def make(*names):
        for name in names:
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(name)
            os.utime(tmp_path / name, (MOMENT, MOMENT))
    return make


@pytest.fixture
def share(node, real_agent, endpoint, tmp_path):
    return lambda name, *flags, **options: real_agent(node.upstream, "http", endpoint, f"{tmp_path}/{name}", *flags, **options)


@pytest.fixture
def get(node, host):
    return lambda target, *headers, method="GET": request(node.proxy, method, target, headers, host=host)


def outcome(answer):
    return answer.body.decode() if answer.status == 200 else answer.status


def point(link, target):
    link.unlink(missing_ok=True)
    link.symlink_to(target)


def test_conditional_requests(write, share, get, tmp_path):
    write("site/a.txt")
    share("site")
    first = get("/a.txt")
    tag, part = first.get("etag"), ("Range", "bytes=0-0")
    assert first.get("last-modified") == DATE and len(first.all("date")) == 1
    rows = [
        (304, ("If-None-Match", '"a"'), ("If-None-Match", tag)), (304, ("If-None-Match", tag), part), (412, ("If-Match", '"a"'), part),
        (304, ("If-Modified-Since", DATE)), (200, ("If-Modified-Since", DATE), ("If-Modified-Since", DATE)),
        (206, ("If-Range", tag), part), (206, ("If-Range", DATE), part), (200, ("If-Range", f"W/{tag}"), part),
    ]
    assert [(get("/a.txt", *headers).status, *headers) for _, *headers in rows] == rows
    assert get("/a.txt", part, method="HEAD").status == 200 and get("/missing", ("If-Match", "*")).status == 404
    assert [get("/", header).status for header in (("If-Match", "*"), ("If-Match", tag), ("If-None-Match", "*"))] == [200, 412, 304]
    # Reproducible builds keep the time, and may keep the size.
    write("site/b.txt")
    (tmp_path / "site/b.txt").rename(tmp_path / "site/a.txt")
    assert outcome(get("/a.txt", ("If-None-Match", tag))) == "site/b.txt"
    os.utime(tmp_path / "site/a.txt", (1, 1))
    assert get("/a.txt", ("If-Modified-Since", DATE)).status == 200


def test_a_named_link_is_followed_but_not_to_a_home_folder(write, share, get, tmp_path):
    write("one/www/a", "two/www/a", "home/www/a", ".git/www/a")
    point(tmp_path / "result", "one")
    agent = share("result/www/", environment={"HOME": str(tmp_path / "home/www")})
    for target, wanted in (("one", "one/www/a"), ("two", "two/www/a"), ("home", 404), (".git", 404), ("gone", 404), ("one", "one/www/a")):
        point(tmp_path / "result", target)
        assert outcome(get("/a")) == wanted
    assert "would publish all of" in agent.wait_log("link's new target")["err"]


@pytest.mark.parametrize("named, replaced", [("link/www/a", "www/a"), ("link/www", "www"), ("site/www", ""), ("site/www/a", "www")])
def test_a_link_that_appears_later_is_not_followed(write, share, get, tmp_path, named, replaced):
    write("site/www/a", "private/www/a")
    point(tmp_path / "link", "site")
    share(named)
    assert outcome(get("/a")) == "site/www/a"
    (tmp_path / "site" / replaced).rename(tmp_path / "old")
    point(tmp_path / "site" / replaced, tmp_path / "private" / replaced)
    assert outcome(get("/a")) == 404


def test_one_file(write, share, get, tmp_path):
    write("a b.pdf", "other")
    share("a b.pdf")
    assert [outcome(get(path)) for path in ("/", "/a%20b.pdf", "/other", "/a%20b.pdf/", "/a%20b.pdf/x")] == ["a b.pdf"] * 2 + [404] * 3
    assert [get("/").get(name) for name in ("content-type", "content-disposition")] == ["application/pdf", "inline; filename*=UTF-8''a%20b.pdf"]
    # Neither a link nor a folder can take its place.
    point(tmp_path / "a b.pdf", "other")
    assert get("/").status == 404
    (tmp_path / "a b.pdf").unlink()
    write("a b.pdf/index.html")
    assert get("/").status == get("/index.html").status == 404


def test_mistakes_are_explained(write, tmp_path, transport):
    write(".env", "a.txt")
    os.mkfifo(tmp_path / "pipe")
    rows = [("dot files", tmp_path / ".env"), ("No such file", tmp_path / "none"), ("name a folder or file", tmp_path / "pipe"),
            ("--spa needs a folder", tmp_path / "a.txt", "--spa"), ("--spa needs a folder", free_port(), "--spa")]
    for text, *words in rows:
        done = piko("agent", "http", "name", *words, "--connect.url", f"http://127.0.0.1:{free_port()}")
        assert done.returncode == 1 and text.lower() in done.stderr.lower(), done.stderr


def test_a_single_page_application(write, share, get):
    start = "site/index.html"
    write(start, "site/assets/a.js", "site/help/index.html", "site/.env")
    share("site", "--spa")
    rows = {"/": start, "/users/7?tab=a.b": start, "/assets/": start, "/assets/a.js": "site/assets/a.js", "/help": 302,
            "/help/": "site/help/index.html", "/.env": 404, "/.well-known/none": 404}
    for headers in ([], PAGE):
        assert {path: outcome(get(path, *headers)) for path in rows} == rows
    assert (outcome(get("/assets/old.js")), outcome(get("/users/ada.l", *PAGE))) == (404, start)


def test_the_listing_and_well_known(write, share, get, tmp_path):
    write("site/a.txt", "site/z/.well-known/a", "site/.well-known/security.txt", "site/.well-known/.key", "site/.env")
    point(tmp_path / "site/link", "z/../z/.")
    share("site")
    page = outcome(get("/"))
    assert re.findall(r'<a href="\./(.*?)"', page) == [".well-known/", "link/", "z/", "a.txt"]
    assert "a.txt</a><td>10 B<td>1994-11-06 08:49" in page
    assert [get(path).status for path in ("/.well-known/security.txt", "/.well-known/.key", "/z/.well-known/a")] == [200, 404, 404]


def test_a_hardened_unit_can_share(write, share, get):
    def deny_openat2():
        """As systemd's RestrictSUIDSGID does. The rules are those of `deny_io_uring`."""
        rules = ctypes.create_string_buffer(
            struct.pack("HBBI" * 4, 0x20, 0, 0, 0, 0x15, 0, 1, 437, 0x06, 0, 0, 0x50000 | errno.ENOSYS, 0x06, 0, 0, 0x7FFF0000))
        assert LIBC.prctl(38, 1, 0, 0, 0) == LIBC.prctl(22, 2, struct.pack("HP", 4, ctypes.addressof(rules)), 0, 0) == 0
    write("site/sub/a")
    share("site", before_exec=deny_openat2)
    assert outcome(get("/sub/a")) == "site/sub/a"
