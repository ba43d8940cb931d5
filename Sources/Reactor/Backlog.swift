// The memory that one channel holds while its peer does not take its bytes.

/// Sizes are in bytes.
public struct Backlog {
    /// In the loop's output queue. `LoopCounters.outputBytes` counts them too.
    public var queued: Int
    /// In the channel's own buffers.
    public var buffered: Int
    /// The unused part of those buffers.
    public var spare: Int
    /// Whether the channel has told its writer to stop.
    public var isBlocked: Bool
    /// The socket that carries only this channel.
    public var socket: Int32?

    public init(queued: Int = 0, buffered: Int = 0, spare: Int = 0, isBlocked: Bool = false, socket: Int32? = nil) {
        self.queued = queued
        self.buffered = buffered
        self.spare = spare
        self.isBlocked = isBlocked
        self.socket = socket
    }

    public var isWaiting: Bool { isBlocked || queued > 0 || buffered > 0 }

    /// What the kernel holds for the socket, in both directions. It costs a system call.
    public var kernelBytes: Int { socket.flatMap(SocketMemory.init)?.bytes ?? 0 }

    public func adding(buffered bytes: Int) -> Backlog {
        var sum = self
        sum.buffered += bytes
        return sum
    }
}
