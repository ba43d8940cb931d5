"""A gRPC service and its client, each by grpcio or by grpclib. Messages are plain bytes.

    grpc_peer.py serve LIBRARY [--certificate PATH]      prints its port, then the time of each cancellation
    grpc_peer.py call LIBRARY --port N --endpoint NAME [--authority PEM] [--calls N] [--until FILE]

The client makes calls of all four kinds, checks messages, metadata and trailers, and prints how many it made.
"""

import argparse
import asyncio
import os
import socket
import ssl
import time
from pathlib import Path

KINDS = ["unary_unary", "stream_unary", "unary_stream", "stream_stream"]
METHODS = {f"/test.Echo/{kind}": kind for kind in KINDS} | {"/grpc.health.v1.Health/Check": "unary_unary"}
NOTE = ("note-bin", b"\0\xff")


async def answer(path, messages, send):
    """The service. False: the call fails with NOT_FOUND."""
    received = []
    async for message in messages:
        if message == b"fail":
            return False
        received.append(message)
        if path.endswith("_stream"):
            for _ in range(3 if "unary" in path else 1):
                await send(message)
        if message == b"wait":
            try:
                await asyncio.Future()
            finally:
                print(time.monotonic(), flush=True)
    if path.endswith("Check"):
        await send(b"\x08\x02" if b"down" in received[0] else b"\x08\x01")
    elif path.endswith("_unary"):
        await send(b"".join(received))
    return True


async def serve_grpcio(options):
    import grpc

    class Handler(grpc.GenericRpcHandler):
        def service(self, details):
            async def handle(messages, context):
                context.set_trailing_metadata([tuple(one) for one in details.invocation_metadata if one[0] == NOTE[0]])
                if not await answer(details.method, messages, context.write):
                    await context.abort(grpc.StatusCode.NOT_FOUND, "100% gone")
            return grpc.stream_stream_rpc_method_handler(handle) if details.method in METHODS else None
    server = grpc.aio.server(handlers=[Handler()], options=[("grpc.so_reuseport", 0)])
    if options.certificate:
        pair = [Path(f"{options.certificate}.{ending}").read_bytes() for ending in ("key", "pem")]
        port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([pair]))
    else:
        port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    print(port, flush=True)
    await server.wait_for_termination()


class Bytes:
    """A codec for grpclib."""
    __content_subtype__ = "proto"

    def encode(self, message, _):
        return message

    decode = encode


async def serve_grpclib(options):
    from grpclib.const import Cardinality, Handler, Status
    from grpclib.server import Server

    def handler(path):
        async def handle(stream):
            status = Status.OK if await answer(path, stream, stream.send_message) else Status.NOT_FOUND
            notes = [one for one in stream.metadata.items() if one[0] == NOTE[0]]
            await stream.send_trailing_metadata(status=status, status_message="100% gone" if status.value else None, metadata=notes)
        return Handler(handle, Cardinality[METHODS[path].upper()], bytes, bytes)

    class Service:
        def __mapping__(self):
            return {path: handler(path) for path in METHODS}
    context = None
    if options.certificate:
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(f"{options.certificate}.pem", f"{options.certificate}.key")
        context.set_alpn_protocols(["h2"])
    listener = socket.socket(proto=socket.IPPROTO_TCP)
    listener.bind(("127.0.0.1", 0))
    server = Server([Service()], codec=Bytes())
    await server.start(sock=listener, ssl=context)
    print(listener.getsockname()[1], flush=True)
    await server.wait_closed()


def grpcio_client(options, metadata):
    import grpc
    target, settings = f"127.0.0.1:{options.port}", [("grpc.enable_http_proxy", 0)]
    if options.authority:
        channel = grpc.aio.secure_channel(target, grpc.ssl_channel_credentials(Path(options.authority).read_bytes()), settings)
    else:
        channel = grpc.aio.insecure_channel(target, settings)

    async def call(kind, messages):
        method, replies = getattr(channel, kind)(f"/test.Echo/{kind}"), []
        sent = [] if kind == "stream_stream" else [iter(messages) if kind == "stream_unary" else messages[0]]
        running = method(*sent, metadata=metadata, timeout=60)
        try:
            if kind == "stream_stream":
                for message in messages:
                    await running.write(message)
                    replies.append(await running.read())
                await running.done_writing()
            else:
                replies = [reply async for reply in running] if kind == "unary_stream" else [await running]
        except grpc.RpcError as error:
            return error.code().name, error.details()
        return replies, (await running.trailing_metadata()).get(NOTE[0])
    return call


def grpclib_client(options, metadata):
    from grpclib import GRPCError
    from grpclib.client import Channel
    from grpclib.const import Cardinality
    context = options.authority and ssl.create_default_context(cafile=options.authority)
    if context:
        context.set_alpn_protocols(["h2"])
    channel = Channel("127.0.0.1", options.port, codec=Bytes(), ssl=context)

    async def call(kind, messages):
        replies = []
        try:
            async with channel.request(f"/test.Echo/{kind}", Cardinality[kind.upper()], bytes, bytes, metadata=metadata, timeout=60) as stream:
                for index, message in enumerate(messages, 1):
                    await stream.send_message(message, end=index == len(messages))
                    if kind == "stream_stream":
                        replies.append(await stream.recv_message())
                replies += [reply async for reply in stream]
        except GRPCError as error:
            return error.status.name, error.message
        return replies, stream.trailing_metadata.get(NOTE[0])
    return call


async def make_calls(options):
    call = {"grpcio": grpcio_client, "grpclib": grpclib_client}[options.library](options, [("x-piko-endpoint", options.endpoint), NOTE])
    failure = await call("unary_unary", [b"fail"])
    assert failure == ("NOT_FOUND", "100% gone"), failure
    made = 0

    async def work():
        nonlocal made
        while made < options.calls or options.until and not os.path.exists(options.until):
            made += 1
            kind, size = KINDS[made % 4], 300_000 if made % 49 == 0 else made % 101
            messages = [b"." + os.urandom(size) for _ in range(1 if kind.startswith("unary") else 3)]
            expected = {"unary_stream": messages * 3, "stream_stream": messages}.get(kind, [b"".join(messages)])
            result = await call(kind, messages)
            assert result == (expected, NOTE[1]), f"{kind}: {result!r:.300}"
    await asyncio.gather(*(work() for _ in range(8)))
    print(made, flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    for name in ("role", "library", "--certificate", "--endpoint", "--authority", "--until"):
        parser.add_argument(name)
    for name in ("--port", "--calls"):
        parser.add_argument(name, type=int, default=0)
    given = parser.parse_args()
    asyncio.run(make_calls(given) if given.role == "call" else {"grpcio": serve_grpcio, "grpclib": serve_grpclib}[given.library](given))
