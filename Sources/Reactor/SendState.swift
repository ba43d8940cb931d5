// A snapshot of the sending side of a TCP connection.

internal import PikoCIOCore

/// Sizes are in bytes.
public struct SendState: Equatable, Sendable {
    /// Written, and waiting in this process or in the kernel.
    public var unsent: Int = 0
    /// Written and not acknowledged, including `unsent`.
    public var unacknowledged: Int = 0
    /// The used part of `congestionWindow`.
    public var inFlight: Int = 0
    public var congestionWindow: Int = 0
    public var peerWindow: Int = 0
    public var isInSlowStart: Bool = false
    /// The shortest recent round trip.
    public var roundTrip: Duration = .zero
    /// Segments that were sent again or arrived out of order. It may wrap around.
    public var losses: UInt32 = 0

    public init() {}

    /// Nil unless the descriptor is a TCP socket on Linux 5.4 or later.
    init?(descriptor: Int32) {
        var raw: cio_send_state = cio_send_state()
        guard unsafe cio_socket_send_state(descriptor, &raw) == 0 else { return nil }
        unsent = Int(raw.unsent)
        unacknowledged = Int(raw.unacknowledged)
        inFlight = Int(raw.in_flight)
        congestionWindow = Int(raw.congestion_window)
        peerWindow = Int(raw.peer_window)
        isInSlowStart = raw.is_in_slow_start
        roundTrip = .microseconds(raw.round_trip_us)
        losses = raw.losses
    }

    /// Adds bytes that wait in a layer above the socket.
    public func adding(queued: Int) -> SendState {
        var state: SendState = self
        state.unsent += queued
        state.unacknowledged += queued
        return state
    }
}
