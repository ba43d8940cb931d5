// What the kernel knows about a socket's traffic.

internal import Glibc

/// The recent past of a TCP connection.
public struct TCPActivity: Sendable {
    /// Since data last went in either direction. Keep-alive probes don't count.
    public let quietTime: Duration
    /// How often in a row the retransmission timer has fired.
    public let timeouts: Int
    /// Since the peer was last heard, if a retransmission or a probe waits for its answer. Otherwise zero.
    public let unansweredTime: Duration
    /// Whether either side has closed or reset the connection.
    public let isClosing: Bool

    /// Nil unless the descriptor is a TCP socket.
    public init?(descriptor: Int32) {
        var info = tcp_info()
        var length = socklen_t(MemoryLayout<tcp_info>.size)
        guard unsafe getsockopt(descriptor, Int32(IPPROTO_TCP), TCP_INFO, &info, &length) == 0 else { return nil }
        quietTime = .milliseconds(min(info.tcpi_last_data_sent, info.tcpi_last_data_recv))
        timeouts = Int(info.tcpi_retransmits)
        isClosing = Int(info.tcpi_state) != Int(TCP_ESTABLISHED)
        let isWaiting = info.tcpi_retransmits > 0 || info.tcpi_probes > 0
        unansweredTime = isWaiting ? .milliseconds(min(info.tcpi_last_ack_recv, info.tcpi_last_data_recv)) : .zero
    }
}

/// The kernel's buffers of one socket.
struct SocketMemory {
    /// SO_MEMINFO, and places in its answer: SK_MEMINFO_RMEM_ALLOC, SK_MEMINFO_WMEM_QUEUED and SK_MEMINFO_DROPS.
    private static let option: Int32 = 55
    private static let places = (received: 0, queued: 5, drops: 8)

    let bytes: Int
    let drops: UInt32

    init?(_ descriptor: Int32) {
        var values = [UInt32](repeating: 0, count: Self.places.drops + 1)
        var length = socklen_t(values.count * MemoryLayout<UInt32>.size)
        guard unsafe getsockopt(descriptor, SOL_SOCKET, Self.option, &values, &length) == 0 else { return nil }
        bytes = Int(values[Self.places.received]) + Int(values[Self.places.queued])
        drops = values[Self.places.drops]
    }
}

/// Follows the kernel's count of the datagrams that one socket had no room for.
public struct SocketDrops: Sendable {
    private var seen: UInt32 = 0

    public init() {}

    /// The drops since the last call.
    public mutating func take(from descriptor: Int32) -> Int {
        guard let total = SocketMemory(descriptor)?.drops else { return 0 }
        return Int(total &- exchange(&seen, with: total))
    }
}
