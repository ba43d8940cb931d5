// Measures the memory of an exchange or a byte stream that waits for a slow reader.

internal import PikoMemory
public import PikoReactor
internal import PikoWire

/// What one transfer holds at this moment.
public struct TransferBacklog {
    /// All bytes, in this process and in its sockets.
    public private(set) var bytes = 0
    /// The part that `LoopCounters.outputBytes` counts too.
    public private(set) var queued = 0
    /// Changes whenever the transfer moves.
    public private(set) var progress: UInt64 = 0

    /// An exchange that keeps less than this has only its head.
    private static let keptBytesMin = 16_384

    /// Nil if nothing waits. `isWaiting`: a side is paused for a reason that the channels don't show.
    public init?(_ client: Channel, _ upstream: Channel? = nil, isWaiting: Bool = false) {
        guard isWaiting || client.backlog.isWaiting || upstream?.backlog.isWaiting == true else { return nil }
        add(client)
        if let upstream { add(upstream) }
    }

    public init?(_ relay: Relay) {
        self.init(relay.left, relay.right, isWaiting: relay.isHeld)
        add(carried: relay.carriedBytes)
    }

    public init?(_ connection: HTTPConnection) {
        if let relay = connection.relay {
            self.init(relay)
            return
        }
        let isWaiting = connection.isHeld || connection.keptBytes >= Self.keptBytesMin
        self.init(connection.channel, connection.upstream?.channel, isWaiting: isWaiting)
        bytes += connection.keptBytes
        add(carried: connection.carriedBytes)
    }

    init?(_ connection: HTTP2Connection) {
        let orphans = connection.isIdle ? [] : connection.streams.filter { $0.delegate == nil }
        self.init(connection.carrier, isWaiting: !orphans.isEmpty)
        for stream in orphans { add(stream) }
        bytes += connection.session.output.spareBytes
    }

    private mutating func add(_ channel: Channel) {
        let backlog = channel.backlog
        queued += backlog.queued
        bytes += backlog.queued + backlog.buffered + backlog.spare + backlog.kernelBytes
        progress &+= (channel as? HTTP2Channel)?.progress ?? channel.sendingMark ?? 0
    }

    private mutating func add(carried: (received: UInt64, sent: UInt64)) {
        progress &+= carried.received &+ carried.sent
    }
}
