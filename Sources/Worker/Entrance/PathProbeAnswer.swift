// The server's side of a path probe: it answers the client's half-close with one byte, or echoes a few bytes. See "Checking the path" in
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
    private let isEcho: Bool
    private var echoedBytes = 0
    private var ended: (() -> Void)?
    private var timer: CallbackTimer?

    /// Takes the connection over and returns true if its request is a probe.
    static func takes(_ client: HTTPConnection, _ tracked: any TrackedConnection, _ table: ConnectionTable, _ telemetry: WorkerTelemetry)
        -> Bool
    {
        guard client.head.upgradePresent else { return false }
        let isHalfClose: Bool = client.withHeadBytes { RawUpgrade.isOffered(client.head, $0, Direct.probeProtocol) }
        let isEcho: Bool = !isHalfClose && client.withHeadBytes { RawUpgrade.isOffered(client.head, $0, Direct.echoProtocol) }
        guard isHalfClose || isEcho else { return false }
        let isIntact: Bool = client.withHeadBytes { HeadDigest.check(client.head, $0) == .intact }
        var answer: ByteBuffer = ByteBuffer()
        RawUpgrade.writeAcceptance(isEcho ? Direct.echoProtocol : Direct.probeProtocol, into: &answer)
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
        let probe: PathProbeAnswer = PathProbeAnswer(channel, client.context.loop, isEcho: isEcho) {
            if hasOwnSocket { telemetry.connectionClosed(listener) }
        }
        if hasEnded { probe.channelEnded(channel) } else { channel.resumeReading() }
        return true
    }

    private init(_ channel: Channel, _ loop: Loop, isEcho: Bool, ended: @escaping () -> Void) {
        self.isEcho = isEcho
        self.channel = channel
        self.ended = ended
        super.init()
        channel.delegate = self
        timer = CallbackTimer(loop) { [weak self] in self?.abort() }
        timer?.schedule(after: Self.timeMax)
    }

    override func channelEnded(_ channel: Channel) {
        let byte: [UInt8] = [DirectPreamble.reached]
        if !isEcho { channel.write(byte.span) }
        channel.close()
        end()
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        echoedBytes += bytes.count
        guard isEcho, echoedBytes <= Direct.echoBytesMax else { return abort() }
        channel.write(bytes.span)
    }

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
