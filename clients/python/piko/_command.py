"""The command line of `piko-py`. Exit statuses: 0 done, 1 failed, 2 the command line is wrong."""

from __future__ import annotations

import argparse
import contextlib
import io
import logging
import os
import signal
import sys
import threading
import time
from collections.abc import Iterator
from typing import Callable, NamedTuple

from . import _library, _login
from ._base import PROGRAM, VERSION, Error, log, printable
from ._connect import connect
from ._forward import PortForward, forward_stdio
from ._loop import run
from ._server import Connector, Role, Server, split_tenant
from ._service import Exchange

GRACE_SECONDS = 60
LOG_PAUSE_SECONDS = 0.02
LOG_LINES_MAX = 1000
# macOS starts programs with 256.
OPEN_FILES = 10_000


def _server(given: argparse.Namespace) -> Server:
    return Server(given.url, given.token, given.token_file, given.tenant_id, given.root_cas, given.proxy_url, given.profile)


@contextlib.contextmanager
def _failing_if_interrupted() -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        raise Error("interrupted, so open connections were cut") from None


def _share(given: argparse.Namespace) -> None:
    options = {"basic_auth": given.basic_auth, "host_header": given.host_header} if given.command == "http" else {}
    share = _library.share(given.ADDR, given.NAME, protocol=given.command, server=_server(given), timeout=None, **options)
    with contextlib.suppress(KeyboardInterrupt):
        if given.command == "tcp":
            print(f"Reach it with: {PROGRAM} connect {share.name} PORT", flush=True)
        else:
            print(share.url or f"Sharing the endpoint {share.name}", flush=True)
            log.info("Visitors need the password." if given.basic_auth else "It is public, unless the server restricts it.")
        while True:
            time.sleep(1)
    with _failing_if_interrupted():
        log.info("Open connections get %d s, and more while a slow download goes on. Press Ctrl-C to cut them.", GRACE_SECONDS)
        if not run(share._listener.stop(GRACE_SECONDS, extends=True)):
            sys.exit(1)


def _connect(given: argparse.Namespace) -> None:
    if given.stdio == (given.PORT is not None):
        raise ValueError("connect needs either PORT or --stdio")
    server = _server(given)
    name = _login.name_of_alias(given.NAME, server) if given.alias else given.NAME
    if given.stdio:
        with _failing_if_interrupted():
            forward_stdio(connect(name, server=server))
        return
    name, server = split_tenant(name, server)
    forward = PortForward(Connector(server, Role.CLIENT), name)
    address = run(forward.start(given.PORT))
    with contextlib.suppress(KeyboardInterrupt):
        print(f"{given.NAME} is at {address}", flush=True)
        while True:
            time.sleep(1)
    with _failing_if_interrupted():
        log.info("Delivering what was sent. Press Ctrl-C to cut it.")
        run(forward.stop())


class Command(NamedTuple):
    run: Callable[[argparse.Namespace], None]
    summary: str
    example: str
    # The help of each argument and flag, by its form in a usage line.
    words: dict[str, str]


PROFILE = {"--profile NAME": "The login's name (default: default)."}
SERVER = {
    **PROFILE,
    "--connect.url URL": "Use this server in place of a login.",
    "--connect.token TOKEN": "The token. Other users of this machine can see flags.",
    "--connect.token-file FILE": "A file with the token. A new token in it is used without a restart.",
    "--connect.tenant-id ID": "The tenant that the token belongs to.",
    "--connect.tls.root-cas FILE": "Trust the CAs in this PEM file (default: the system's).",
    "--connect.proxy-url URL": "An HTTP proxy, or none (default: HTTPS_PROXY or the system's setting).",
}
SERVICE = {"[NAME]": "The endpoint (default: generated, and the same on the next run).", "ADDR": "A local port, or HOST:PORT."}
HTTP = {
    "--basic-auth USER:PASSWORD": "Ask visitors for a password or an API key.",
    "--host-header rewrite|HOST": "Help a development server that refuses its public name.",
}
LOGIN = {
    "URL": "The server, as in your invite.",
    "--token TOKEN": "The token in your invite (default: read from standard input).",
    "--ca FILE": "Trust the CAs in this PEM file for this server (default: the system's).",
    "--forward-url URL": 'Where connect goes (default: the URL with "forward." in front of its host).',
}
STATUS = {"[FILTER]": "List only the endpoints with this text in their name, such as acme/box."}
CONNECT = {
    "NAME": "The endpoint. Write TENANT/NAME for a tenant's.",
    "[PORT]": "Where to listen: a port on loopback, or HOST:PORT.",
    "--stdio": "Use standard input and output in place of PORT.",
    "--alias": "NAME has a device's alias, as in acme/berlin-1-ssh.",
}
COMMANDS = {
    "login": Command(_login.login, "Store a server and a token on this machine.", "login https://piko.example.com", LOGIN | PROFILE),
    "logout": Command(_login.logout, "Remove a stored login.", "logout", PROFILE),
    "status": Command(_login.status, "Show your login, what you may use, and what is online.", "status", STATUS | PROFILE),
    "http": Command(_share, "Share an HTTP service.", "http 3000", SERVICE | HTTP | SERVER),
    "tcp": Command(_share, "Share a TCP service.", "tcp ada-db 5432", SERVICE | SERVER),
    "connect": Command(_connect, "Reach a private service through a local port.", "connect ada-db 15432", CONNECT | SERVER),
}


def _parse(words: list[str]) -> argparse.Namespace:
    top = argparse.ArgumentParser(PROGRAM, description="Share and reach services through Piko.", epilog=f"example: {PROGRAM} http 3000")
    top.add_argument("-v", "--version", action="version", version=f"piko-py version {VERSION}")
    choices = top.add_subparsers(dest="command", required=True, metavar="COMMAND")
    for name, command in COMMANDS.items():
        choices.add_parser(name, help=command.summary)
    given = top.parse_args(words[:1])
    command = COMMANDS[given.command]
    example = f"example: {PROGRAM} {command.example}"
    parser = argparse.ArgumentParser(f"{PROGRAM} {given.command}", description=command.summary, epilog=example, allow_abbrev=False)
    known = {"--help", "--"}
    for form, text in command.words.items():
        name, _, value = form.partition(" ")
        known.add(name)
        if value:
            parser.add_argument(name, metavar=value, help=text, dest=name[2:].rpartition(".")[2].replace("-", "_"))
        elif name.startswith("--"):
            parser.add_argument(name, action="store_true", help=text)
        elif name.startswith("["):
            parser.add_argument(name.strip("[]"), nargs="?", help=text)
        else:
            parser.add_argument(name, help=text)
    for flag in (word.partition("=")[0] for word in words):
        if flag.startswith("--") and flag not in known:
            raise ValueError(f'{given.command} has no flag "{flag}"; see {parser.prog} --help, or use the Linux command piko')
    return parser.parse_intermixed_args(words[1:], given)


class Console(logging.Handler):
    """Drops lines while nobody reads them. Selecting text in a Windows console would otherwise stop all traffic."""

    def __init__(self) -> None:
        super().__init__()
        # A line stays here until it is written.
        self._lines: list[str] = []
        self._has_lines = threading.Event()
        threading.Thread(target=self._write, daemon=True).start()

    def emit(self, record: logging.LogRecord) -> None:
        self.show("%s", record.getMessage())

    def show(self, message: str, *values: object) -> None:
        if len(self._lines) < LOG_LINES_MAX:
            self._lines.append(f"{time.strftime('%H:%M:%S')} {message % values}{os.linesep}")
        if not self._has_lines.is_set():
            self._has_lines.set()

    def flush(self) -> None:
        """`logging` calls this at exit."""
        deadline = time.monotonic() + 1
        while self._lines and time.monotonic() < deadline:
            time.sleep(0.01)

    def _write(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                self._has_lines.wait()
                self._has_lines.clear()
                lines = self._lines.copy()
                text = "".join(lines).encode(os.device_encoding(2) or "utf-8", "replace")
                while text:
                    text = text[os.write(2, text):]
                del self._lines[:len(lines)]
                # Waking this thread costs more than a line, so a busy share's lines gather meanwhile.
                time.sleep(LOG_PAUSE_SECONDS)


def _prepare_process() -> None:
    console = Console()
    log.addHandler(console)
    log.setLevel(logging.INFO)
    # A log record would be a tenth of a request's cost.
    Exchange.log_request = console.show
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="replace")
    if sys.platform != "win32":
        import resource

        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        with contextlib.suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(OPEN_FILES, hard)), hard))


def main() -> None:
    try:
        given = _parse(sys.argv[1:])
        _prepare_process()
        COMMANDS[given.command].run(given)
    except KeyboardInterrupt:
        pass
    except (OSError, ValueError) as error:
        print(f"piko-py: {printable(error)}", file=sys.stderr)
        sys.exit(1 if isinstance(error, OSError) else 2)
