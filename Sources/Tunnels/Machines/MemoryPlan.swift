// Divides a device's memory among the things that visitors can make an agent hold. Pure.

internal import PikoTransport

/// The bounds for one process.
package struct MemoryPlan {
    private static let mebibyte = 1_048_576
    /// No agent runs in less, so a lower limit is not enforced.
    private static let bytesMin = 8 * mebibyte
    private static let unreadBytesMin = 8_192
    /// From this share on, the kernel sizes the buffer.
    private static let ampleShare = 2 * mebibyte

    /// All that the process may use.
    package let bytes: Int

    /// The default is for the Swift library, which does not know its application's needs.
    package init(bytes: Int = .max) { self.bytes = max(bytes, Self.bytesMin) }

    /// Whether saving memory matters more than the speed of one transfer.
    package var isSmall: Bool { bytes < 512 * Self.mebibyte }
    var stalledBytesMax: Int { bytes / 4 }
    var windowGrowthBytes: Int { min(bytes / 16, 16 * Self.mebibyte) }
    /// A stalled download holds about one mebibyte, and an upload four. Further streams use the session.
    var dataConnectionsMax: Int { bytes / (8 * Self.mebibyte) }
    /// Of UDP flows, and of one session's streams.
    package var socketsMax: Int { bytes / 16_384 }
    /// Idle connections to one service after a burst. One with TLS holds about 50 KiB.
    package var idleConnectionsMax: Int { bytes / 262_144 }

    /// The receive buffer of a new connection to a service. Nil: the kernel lets it grow. A service can fill all of them before the agent
    /// reads one, so they shrink with their number.
    func unreadBytesMax(besideSockets count: Int) -> UInt32? {
        guard isSmall else {
            let share = bytes / 16 / max(count, 1)
            return share < Self.ampleShare ? UInt32(max(share, StallBudget.socketBytes)) : nil
        }
        let share = bytes / 32 / max(count, 1)
        return UInt32(min(max(share, Self.unreadBytesMin), StallBudget.socketBytes))
    }
}
