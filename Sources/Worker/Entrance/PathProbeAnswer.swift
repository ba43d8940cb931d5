// The server's side of a path probe: it waits for the client's half-close and then sends one byte. See "Checking the path" in
// docs/dev/protocol-direct.md.

import PikoBase
import PikoMemory
import PikoReactor
import PikoTransport
import PikoWire

/// One probe. Its channel keeps it alive.
final class PathProbeAnswer: ChannelDelegate {
    /// A probe needs no token, so it may hold a connection no longer than an unfinished request head does by default.
    private static let timeMax: Duration = .seconds(10)

    private let channel: Channel
    private var ended: (() -> Void)?
    private var timer: CallbackTimer?

    /// Takes the connection over and returns true if its request is a probe.
    static func takes(_ client: HTTPConnection, _ tracked: any TrackedConnection, _ table: ConnectionTable, _ telemetry: WorkerTelemetry)
        -> Bool
    {
        guard client.head.upgradePresent, client.withHeadBytes({ RawUpgrade.isOffered(client.head, $0, Direct.probeProtocol) }) else {
            return false
        }
        let isIntact: Bool = client.withHeadBytes { HeadDigest.check(client.head, $0) == .intact }
        var answer: ByteBuffer = ByteBuffer()
        RawUpgrade.writeAcceptance(Direct.probeProtocol, into: &answer)
        if !isIntact { answer.append("x-piko-transport: \(Direct.rewritten)\r\n") }
        answer.append("\r\n")
        var leftover: ByteBuffer = ByteBuffer()
        let hasEnded: Bool = client.clientHasEnded
        let channel: Channel = client.takeOver(leftover: &leftover)
        table.untrack(tracked, isOpen: true)
        channel.write(answer.span)
        let listener: ListenerKind = tracked.listener
        // An HTTP/2 stream was never counted as a connection.
        let hasOwnSocket: Bool = !(channel is HTTP2Channel)
        let probe: PathProbeAnswer = PathProbeAnswer(channel, client.context.loop) {
            if hasOwnSocket { telemetry.connectionClosed(listener) }
        }
        if hasEnded { probe.channelEnded(channel) } else { channel.resumeReading() }
        return true
    }

    private init(_ channel: Channel, _ loop: Loop, ended: @escaping () -> Void) {
        self.channel = channel
        self.ended = ended
        super.init()
        channel.delegate = self
        timer = CallbackTimer(loop) { [weak self] in self?.abort() }
        timer?.schedule(after: Self.timeMax)
    }

    override func channelEnded(_ channel: Channel) {
        let byte: [UInt8] = [DirectPreamble.reached]
        channel.write(byte.span)
        channel.close()
        end()
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) { abort() }

    override func channelFailed(_ channel: Channel, error: ChannelError) { end() }

    private func abort() {
        channel.abort()
        end()
    }

    private func end() {
        timer?.cancel()
        ended?()
        ended = nil
    }
}
