"""Small programs that perf/wan runs inside its network namespaces.

    wan_peers.py agent HOST PORT       an agent that speaks the original protocol, with its default windows
    wan_peers.py service PORT          a TCP service that sends a greeting
    wan_peers.py client PORT TEXT      sends the text, if any, and prints the seconds until the first byte arrives
    wan_peers.py requests PORT COUNT   sends one request to each of the endpoints wan-0, wan-1, …
"""

import asyncio
import importlib
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any


async def run_agent(host: str, port: int) -> None:
    """The system tests' agent, which shares no code with Piko. It answers /bytes/N with N bytes and anything else with none."""
    sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Tests" / "SystemTests"))
    agents, http1 = (importlib.import_module(f"peer.{name}") for name in ("agent", "http1"))

    def respond(request: Any) -> Any:
        return http1.response(body=bytes(int(request.target.partition("/bytes/")[2] or 0)))

    agent = await agents.Agent.connect((host, port), "wan", agents.Recorder(respond))
    await agent.session.task


def run_service(port: int) -> None:
    with socket.create_server(("127.0.0.1", port)) as listener:
        print("listening", file=sys.stderr, flush=True)
        while True:
            with listener.accept()[0] as client:
                client.sendall(b"hello\n")


def run_client(port: int, text: str) -> None:
    begun = time.monotonic()
    with socket.create_connection(("127.0.0.1", port), timeout=20) as connection:
        connection.sendall(text.encode())
        if not connection.recv(1):
            sys.exit("the connection closed without an answer")
        print(time.monotonic() - begun)


def run_requests(port: int, count: int) -> None:
    def ask(number: int) -> int:
        with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
            connection.request("GET", "/bytes/0", headers={"x-piko-endpoint": f"wan-{number}"})
            return connection.getresponse().status

    with ThreadPoolExecutor(48) as pool:
        if failed := [status for status in pool.map(ask, range(count)) if status != 200]:
            sys.exit(f"{len(failed)} requests failed, the first with status {failed[0]}")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["agent", host, port]:
            asyncio.run(run_agent(host, int(port)))
        case ["service", port]:
            run_service(int(port))
        case ["client", port, text]:
            run_client(int(port), text)
        case ["requests", port, count]:
            run_requests(int(port), int(count))
        case _:
            sys.exit(__doc__)
