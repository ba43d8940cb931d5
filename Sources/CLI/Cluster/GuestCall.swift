// The one call that a machine with a join token can make to a node's gossip port.

internal import PikoBase
internal import PikoHelpers
internal import PikoJSON
internal import PikoNodeState
internal import PikoReactor
internal import PikoRecords

/// Drives a `CallWire` on a loop of its own.
final class GuestCall: ChannelDelegate {
    private let wire: CallWire
    private let stream: Stream
    private var isConnected = false
    private var isOver = false
    private var answer: [UInt8]?

    private init(_ wire: CallWire, _ stream: Stream) {
        self.wire = wire
        self.stream = stream
    }

    static func ask(_ peer: SocketAddress, _ token: JoinToken, _ request: JSONValue) throws(CommandFailure) -> JSONValue {
        let unreachable = CommandFailure(
            """
            piko: no answer from \(peer) by TCP; check that the node runs, and that firewalls let this machine in
            If that node is behind NAT, run piko server invite-node there with --address and its public address.
            """)
        guard let loop = try? Loop(backend: .epoll), let wire = CallWire(calling: token.secret, request: request.documentBytes),
            let stream = try? Stream(loop, connectTo: peer)
        else { throw unreachable }
        defer { stream.closeNow() }
        let (call, deadline) = (GuestCall(wire, stream), loop.now + Questioner.timeMax)
        stream.delegate = call
        call.flush()
        stream.resumeReading()
        while !call.isOver, loop.now < deadline { loop.runTurn(until: deadline) }
        guard call.isConnected, call.isOver else { throw unreachable }
        guard let answer = call.answer else {
            throw CommandFailure(
                "piko: \(peer) does not know this token; only the node that printed it does, until that node restarts or is upgraded")
        }
        do throws(CommandFailure) {
            return try ControlCommand.result(of: answer)
        } catch {
            throw CommandFailure("piko: \(peer): \(VisibleText.escaping(error.message))")
        }
    }

    private func flush() {
        let output = wire.takeOutput()
        if !output.isEmpty { stream.write(output.span) }
    }

    override func streamConnected(_ stream: Stream) { isConnected = true }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        guard !isOver else { return }
        do {
            answer = try wire.receive(bytes.span)
            isOver = answer != nil
            flush()
        } catch {
            isOver = true
        }
    }

    override func channelEnded(_ channel: Channel) { isOver = true }

    override func channelFailed(_ channel: Channel, error: ChannelError) { isOver = true }
}
