// A two-way byte stream and its user. Sockets, yamux streams and WebSocket connections are all channels, so that the HTTP
// exchange and the relay are written once and run over any of them, on the server and on the agent.
//
// Rules that every channel keeps:
//  - `write` takes all bytes. A writer that respects back-pressure stops its source when `isWritable` turns false and
//    starts it again at `channelDrained`.
//  - `pauseReading` stops the source as soon as it can; what was already on its way is still delivered (a bounded amount).
//  - Callbacks never run from within a call that the user makes on the same channel.
//  - After `close`, `abort` or `channelFailed` the channel is dead: no callback follows, calls do nothing, and it has
//    dropped its delegate.

internal import Glibc
public import PikoBase

/// Why a channel broke.
public enum ChannelError: Error, Equatable {
    /// The kernel said so: errno.
    case system(Int32)
    /// The channel was cut: the peer reset it (yamux RST, TCP RST), or the session that carried it ended.
    case reset
    /// The peer broke the protocol that carries the channel.
    case protocolViolation
    /// What carries the channel has ended. For a relay, that is the peer's own close of both directions.
    case carrierLost
    /// The connection ended, but the peer of a TLS session did not say so under its protection: bytes may be missing.
    case truncated

    /// Whether the kernel gave up on a silent peer. If a router had reported the peer as unreachable, the kernel names that instead.
    var isTimeout: Bool { [.system(ETIMEDOUT), .system(EHOSTUNREACH), .system(ENETUNREACH)].contains(self) }
}

/// A two-way byte stream.
open class Channel {
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    @usableFromInline final var storedDelegate: ChannelDelegate?
    /// Who is told. Strong: a channel keeps its user alive until it is dead.
    @inlinable public final var delegate: ChannelDelegate? {
        get { storedDelegate }
        set { storedDelegate = newValue }
    }

    /// Why Piko cut the channel, here or at its other end. Nil if a client or a service ended it, or if nobody knows.
    /// Set it before `abort`, or before the user is told of a failure. Only channels between workers and nodes pass it on.
    public final var cutCause: FailureCause?
    /// What it means if the peer falls silent for good.
    public final var timeoutCause: FailureCause?

    public init() {}

    /// Piko's own part in that failure, if it has one.
    public final func cutCause(after error: ChannelError) -> FailureCause? { cutCause ?? (error.isTimeout ? timeoutCause : nil) }

    /// Whether the bytes that wait for sending are below the high mark.
    open var isWritable: Bool { false }

    /// While bytes wait for sending, a number that changes as they go; nil: none waits, or the channel can't tell.
    open var sendingMark: UInt64? { nil }

    /// A number that grows as the peer acknowledges what was sent to it; nil: the channel can't tell. Only differences count, and it may
    /// wrap around.
    open var acknowledgedMark: UInt64? { nil }

    /// The `acknowledgedMark` that stands for all bytes that the kernel has taken; nil: the channel can't tell exactly.
    open var sentMark: UInt64? { nil }

    /// Whether a socket carries this channel alone. If that socket dies in silence, only the channel's user can notice.
    open var hasOwnSocket: Bool { false }

    /// Nil: the channel can't tell.
    open var sendState: SendState? { nil }
    open var activity: TCPActivity? { nil }

    /// Whether bytes wait for the peer to acknowledge them, in this process or in the kernel.
    open var awaitsPeer: Bool { false }

    /// The memory that waits for the peer.
    open var backlog: Backlog { Backlog() }

    /// Queues a copy of the bytes for sending.
    open func write(_ bytes: Span<UInt8>) {}

    /// Stops or starts the delivery of received bytes. A new channel delivers only after the first `resumeReading`.
    open func pauseReading() {}
    open func resumeReading() {}

    /// Half-close: what is queued is sent, then the peer is told that nothing more comes. Receiving goes on.
    open func finish() {}

    /// Ends the channel in good order: what is queued is still sent, within a bound of time.
    open func close() {}

    /// Whether the peer is sending an upload that we have refused. `close` then discards it for longer.
    open func setRefusesUpload(_ refuses: Bool) {}

    /// Makes `close` wait that long for a reader that takes nothing, if that is longer than usual.
    open func extendLinger(to time: Duration) {}

    /// Ends the channel at once and tells the peer that it broke.
    open func abort() {}

    /// Ends the channel when our bytes are complete, but nobody takes the peer's any more. The peer gets all our bytes and
    /// their end, and then a reset.
    open func abortAfterDelivery() {
        finish()
        abort()
    }

    // Of channels that are sockets; the others do nothing.

    /// If this process dies or exits before an orderly end, the peer gets a reset. Only the first call costs a system call.
    open func resetIfDropped() {}

    /// Whether the bytes that a peer sent before it closed are still delivered if the connection then breaks. A paused reader
    /// then learns of a failed write only after `channelEnded`.
    open func keepLastBytes(_ keeps: Bool) {}

    /// Bytes that the kernel has not taken yet.
    open var pendingBytes: Int { 0 }

    /// The stream that a pump may write to in place of this channel.
    open var pumpTarget: Stream? { nil }

    /// Sends small writes at once (TCP_NODELAY).
    open func setNoDelay() {}

    /// Has the kernel take bytes only while fewer than `unsentBytesMax` wait in it to be sent for the first time. What is under way
    /// counts not, so it slows nothing down; but a peer that takes nothing holds that much of the memory that all sockets of the
    /// machine share, and not megabytes.
    open func limitUnsent() {}

    /// Bytes of `limitUnsent`.
    public static let unsentBytesMax: UInt32 = 262_144

    /// Probes an idle peer after `idle`, every `interval`, and gives up after `count` probes; `userTimeout` bounds how long
    /// sent bytes may stay unacknowledged (zero: the kernel's default).
    open func setKeepAlive(idle: Duration, interval: Duration, count: Int, userTimeout: Duration) {}

    /// The other end's address, where it has one.
    open var peer: SocketAddress? { nil }

    /// Its own address, where it has one.
    open var local: SocketAddress? { nil }

    /// Kept until the channel is dead, for its user.
    open var attachment: AnyObject? {
        get { nil }
        set {}
    }
}

/// The user of one or more channels.
open class ChannelDelegate {
    public init() {}

    /// Bytes came in. They are valid, and may be changed, during the call only.
    open func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {}

    /// The peer finished sending; nothing more is received. Sending still works.
    open func channelEnded(_ channel: Channel) {}

    /// The peer finished sending, but reading is paused and bytes may lie before the end: `channelEnded` follows once they are read.
    /// May be called repeatedly. Sockets only.
    open func channelEnding(_ channel: Channel) {}

    /// `isWritable` turned true again.
    open func channelDrained(_ channel: Channel) {}

    /// What was queued before `finish` has been handed to the kernel or the carrier, and the peer is told.
    open func channelFinished(_ channel: Channel) {}

    /// The channel is dead.
    open func channelFailed(_ channel: Channel, error: ChannelError) {}

    /// A stream that was opened with `connectTo` is connected. Bytes may have been written before.
    open func streamConnected(_ stream: Stream) {}

    /// The pump of limited length that took from this stream carried all of it; what follows comes as received bytes again.
    open func streamPumped(_ stream: Stream) {}

    /// A stream was taken out of the loop: the descriptor is the delegate's, the stream is dead. `unsent`: what was written
    /// to it and did not reach the kernel (after `detachWithUnsent`).
    open func streamDetached(_ stream: Stream, descriptor: consuming OwnedDescriptor, unsent: Span<UInt8>) {}
}
