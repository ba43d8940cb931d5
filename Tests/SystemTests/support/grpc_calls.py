"""Runs gRPC services and clients."""

import sys
from pathlib import Path

import pytest

from peer.http1 import wait_until
from peer.http2 import GRPC, head
from programs import SLOW, Program

TOOL = [sys.executable, Path(__file__).parents[1] / "tools" / "grpc_peer.py"]


@pytest.fixture
def tool():
    started = []

    def start(*arguments):
        started.append(one := Program([*TOOL, *arguments], name=f"gRPC {arguments[0]}"))
        if arguments[0] == "serve":
            one.port = int(wait_until(lambda: one.output.endswith("\n") and one.output, 30 * SLOW, one.tail))
        return one
    yield start
    for one in started:
        one.kill()


def call(host, kind="unary_unary", *fields):
    return head(host, f"/test.Echo/{kind}", "POST", [*GRPC, *fields])


def status(stream):
    assert stream.status == 200 and stream.get("content-type").startswith("application/grpc"), stream
    return int(stream.get("grpc-status"))
