// SwiftNIO on detached sockets: the endpoint "digest" answers with the SHA-256 digest of all that a client sent.
import Crypto
import NIOCore
import NIOPosix
import Piko

let piko: PikoClient = PikoClient(url: CommandLine.arguments.dropFirst().first ?? "http://localhost:8001")

try await piko.serve("digest") { connection in
    let channel: NIOAsyncChannel<ByteBuffer, ByteBuffer> = try await ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup)
        .channelOption(.allowRemoteHalfClosure, value: true)
        .withConnectedSocket(connection.detach()) { channel in
            channel.eventLoop.makeCompletedFuture { try NIOAsyncChannel(wrappingChannelSynchronously: channel) }
        }
    try await channel.executeThenClose { inbound, outbound in
        var digest: SHA256 = SHA256()
        for try await buffer in inbound { digest.update(data: Array(buffer.readableBytesView)) }
        try await outbound.write(ByteBuffer(bytes: digest.finalize()))
    }
}
