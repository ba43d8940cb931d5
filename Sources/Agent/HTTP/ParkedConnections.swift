// Connections that have carried their last request, and stay open for a while without being used.
//
// A service may work on after its answer, and many cancel that work when the connection ends. A service with few sockets or slots
// needs them back, though. So each dial first closes a parked connection, and parking never raises the number of connections.

internal import PikoBase
internal import PikoReactor
internal import PikoTransport

/// The parked connections to one service.
final class ParkedConnections {
    /// A new connection that the service may not have accepted yet. The wait ends when this is released.
    final class Wait {
        private let parked: ParkedConnections

        fileprivate init(_ parked: ParkedConnections) {
            self.parked = parked
            parked.waits += 1
        }

        deinit { parked.waits -= 1 }
    }

    private static let parkingTime = Duration.seconds(5)
    /// How long the service has to close its side after ours.
    private static let closeTimeout = Duration.milliseconds(100)

    private let loop: Loop
    /// Oldest first. One that is closing stays here, because it takes a socket until the service has closed it.
    private var connections: [CloseWait] = []
    private var waits = 0

    init(_ loop: Loop) { self.loop = loop }

    func beginWait() -> Wait { Wait(self) }

    func park(_ channel: Channel) {
        let connection = CloseWait(loop, for: channel) { [self] in connections.removeAll(where: \.isOver) }
        connections.append(connection)
        connection.start(timeout: Self.parkingTime)
        // The new connection may be in the service's listen queue, behind this one.
        if waits > 0 { connection.halfClose(timeout: Self.closeTimeout) }
    }

    /// Closes the oldest connection, and then calls `dial`. Without one, that happens at once.
    func makeRoom(then dial: @escaping () -> Void) {
        guard !connections.isEmpty else { return dial() }
        connections.removeFirst().halfClose(timeout: Self.closeTimeout, completion: dial)
    }

    func close() {
        for connection in connections { connection.halfClose(timeout: Self.closeTimeout) }
    }
}
