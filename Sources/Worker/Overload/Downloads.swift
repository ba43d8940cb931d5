// Reserves memory for each HTTP/2 request that starts, and holds requests at their connection's `StreamGate` while too much is reserved
// or in use. HTTP/1.1 needs neither, because a connection has only one request at a time.

import PikoBase
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// The reservations and gates of one worker.
final class Downloads: AfterTurn {
    /// An agent may send a stream's first window without asking.
    private static let reservationBytes = YamuxLimits.initialWindowBytes
    /// A service that is slow to answer must not make room for another wave of requests each second.
    private static let reservationTime = Duration.seconds(3)
    private static let interval = Duration.milliseconds(250)
    private static let longWait = Duration.seconds(1)

    private unowned let port: ProxyPort
    private let loop: Loop
    private let memory: MemoryGuard
    private let counters: Counters
    /// The connections with held requests, and those of them that may have a free place.
    private var holding: [ObjectIdentifier: HTTP2Client] = [:]
    private var changed: Set<ObjectIdentifier> = []
    private var reservingEndpoints = 0
    /// The sum of all gates. It counts as reserved.
    private(set) var heldBytes = 0 { didSet { counters[.reservedBytes] += heldBytes - oldValue } }
    private lazy var timer = CallbackTimer(loop) { [unowned self] in reviewAll() }

    init(_ port: ProxyPort, memory: MemoryGuard) {
        self.port = port
        self.memory = memory
        loop = port.context.loop
        counters = port.telemetry.counters
    }

    /// The places of each connection and endpoint. Nil while there is enough memory.
    private var places: Int? {
        var expected = memory.level
        expected.own += counters[.reservedBytes]
        guard expected.own > expected.share(at: .wait) else { return nil }
        expected.others = bytesOfSiblings
        return memory.level.places(expecting: expected)
    }

    private var bytesOfSiblings: Int { memory.siblings.reduce(0) { $0 + $1[.heldBytes] + $1[.reservedBytes] } }

    private var mayHoldMore: Bool {
        var level = memory.level
        level.others = bytesOfSiblings
        return level.hasRoom(besideHeldRequests: heldBytes)
    }

    /// Whether the endpoint has so little that its visitors need not wait for others.
    private func isModest(_ endpoint: Endpoint) -> Bool {
        let bytes = endpoint.reservations * Self.reservationBytes + memory.heldByEndpoint[endpoint.name, default: 0]
        let endpoints = max(reservingEndpoints, memory.heldByEndpoint.count, 1)
        return bytes < memory.level.share(at: .wait) / endpoints / 2
    }

    /// Returns true if the request must wait. Its ticket resumes it. Throws if too many wait already.
    func delays(_ client: ProxyConnection, to endpoint: Endpoint?) throws(HTTPError) -> Bool {
        // A trusted proxy carries many visitors.
        guard let endpoint, let connection = client.http2?.client, client.forwarding != .extend else { return false }
        connection.gate.lastEndpoint = endpoint
        if connection.gate.isLight { return false }
        guard places != nil, !isModest(endpoint) else {
            reserve(for: client, at: endpoint)
            return false
        }
        if client.isLongLived { return false }
        // A connection's first request may find a place at once.
        guard connection.gate.heldSince == nil || mayHoldMore else { throw port.overload.refusal(for: .memory) }
        let before = connection.gate.heldBytes
        connection.gate.hold(client, for: endpoint.name, at: loop.now)
        heldBytes += connection.gate.heldBytes - before
        counters.count(overload: .requestsHeld)
        holding[ObjectIdentifier(connection)] = connection
        review(connection)
        return true
    }

    /// The connection may have a free place.
    func review(_ connection: HTTP2Client) {
        guard connection.gate.heldSince != nil else { return }
        changed.insert(ObjectIdentifier(connection))
        loop.afterTurn(self)
    }

    /// A census has found that the request holds this many bytes.
    func measured(_ client: ProxyConnection, bytes: Int) {
        if bytes >= Self.reservationBytes / 2 { client.http2?.client.gate.noteResponse(bytes: UInt64(bytes)) }
        guard let start = client.load.reservation?.since else { return }
        if bytes >= Self.reservationBytes || loop.now - start >= Self.reservationTime { endReservation(of: client) }
    }

    func endReservation(of client: ProxyConnection) {
        if let endpoint = client.load.reservation.take()?.endpoint {
            counters[.reservedBytes] -= Self.reservationBytes
            endpoint.reservations -= 1
            if endpoint.reservations == 0 { reservingEndpoints -= 1 }
        }
        if let connection = client.http2?.client { review(connection) }
    }

    private func reserve(for client: ProxyConnection, at endpoint: Endpoint) {
        guard client.load.reservation == nil, !client.head.isGRPC else { return }
        client.load.reservation = (endpoint, loop.now)
        counters[.reservedBytes] += Self.reservationBytes
        endpoint.reservations += 1
        if endpoint.reservations == 1 { reservingEndpoints += 1 }
    }

    /// Reservations expire in a census.
    private func reviewAll() {
        loop.afterTurn(memory)
        for connection in holding.values { review(connection) }
    }

    override func run() {
        for id in exchange(&changed, with: []) {
            guard let connection = holding[id] else { continue }
            let before = connection.gate.heldBytes
            connection.gate.release(connection, places: { self.places }) { ticket in
                if let client = ticket.client, let endpoint = client.request.target.endpoint { reserve(for: client, at: endpoint) }
                ticket.resume()
            }
            heldBytes += connection.gate.heldBytes - before
            guard let since = connection.gate.heldSince else {
                holding[id] = nil
                continue
            }
            if loop.now - since >= Self.longWait { port.overload.noteShortage(of: .memory) }
        }
        if !holding.isEmpty, !timer.isScheduled { timer.schedule(after: Self.interval) }
    }
}
