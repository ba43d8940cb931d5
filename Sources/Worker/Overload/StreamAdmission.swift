// Reserves memory for each HTTP/2 request that starts, and holds requests at their connection's `StreamGate` while too much is reserved
// or in use. HTTP/1.1 needs neither, because a connection has only one request at a time.

import PikoBase
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// The reservations and gates of one worker.
final class StreamAdmission: AfterTurn {
    /// An agent may send a stream's first window without asking.
    private static let reservationBytes = YamuxLimits.initialWindowBytes
    /// A service that is slow to answer must not make room for another wave of requests each second.
    private static let reservationTime = Duration.seconds(3)

    private unowned let port: ProxyPort
    private let loop: Loop
    private let memory: MemoryGuard
    private let counters: Counters
    /// The connections with held requests, and those of them that may have a free place.
    private var holding: [ObjectIdentifier: HTTP2Client] = [:]
    private var changed: Set<ObjectIdentifier> = []
    /// Those that found no room in the worker, oldest first. Otherwise whoever frees room would take it again, and the others would starve.
    private var line: [HTTP2Client] = []
    private var reservingEndpoints = 0
    /// From the last census: how many streams of each connection buffer bytes, and `MemoryOutlook.surplus`.
    private var bufferingStreams: [ObjectIdentifier: Int] = [:]
    private var surplus = 0
    /// The sum of all gates. It counts as reserved.
    private var held = HeldBytes()
    private lazy var timer = CallbackTimer(loop) { [unowned self] in reviewAll() }

    init(_ port: ProxyPort, memory: MemoryGuard) {
        self.port = port
        self.memory = memory
        loop = port.context.loop
        counters = port.telemetry.counters
    }

    var heldRequestBytes: Int { held.total }

    private var activeEndpoints: Int { max(reservingEndpoints, memory.bufferedByEndpoint.count) }

    private var outlook: MemoryOutlook {
        var outlook = MemoryOutlook(level: memory.level, reserved: counters[.reservedBytes], surplus: surplus, held: heldRequestBytes)
        outlook.level.others = memory.siblings.reduce(0) { $0 + $1[.bufferedBytes] }
        outlook.reservedByOthers = memory.siblings.reduce(0) { $0 + $1[.reservedBytes] }
        return outlook
    }

    /// Another endpoint's crowd must not get a modest one refused. Reservations don't count here, since a page of small files has many.
    private func mayHoldMore(for endpoint: Endpoint) -> Bool {
        let buffered = memory.bufferedByEndpoint[endpoint.name, default: 0]
        if held.isModest(endpoint.name, buffering: buffered, among: activeEndpoints, at: memory.level) { return true }
        let outlook = outlook
        return outlook.level.adding(0, others: outlook.reservedByOthers).hasRoom(besideHeldRequests: heldRequestBytes)
    }

    /// `ignored`: reservations that don't count.
    private func isModest(_ endpoint: Endpoint, ignoring ignored: Int = 0) -> Bool {
        let bytes = (endpoint.reservations - ignored) * Self.reservationBytes + memory.bufferedByEndpoint[endpoint.name, default: 0]
        return memory.level.isModest(bytes, among: activeEndpoints)
    }

    /// Whether the window of the client's upload may grow although memory is short.
    func sparesUpload(of client: ProxyConnection) -> Bool {
        guard memory.growth != .nobody, let endpoint = client.request.target.endpoint else { return false }
        return isModest(endpoint, ignoring: client.load.reservation == nil ? 0 : 1)
    }

    /// Returns true if the request must wait. Its ticket resumes it. Throws if too many wait already.
    func delays(_ client: ProxyConnection, to endpoint: Endpoint?) throws(HTTPError) -> Bool {
        // A trusted proxy carries many visitors.
        guard let endpoint, let connection = client.http2?.client, client.forwarding != .extend else { return false }
        connection.gate.lastEndpoint = endpoint
        if connection.gate.history.isLight { return false }
        // The first check is the cheaper one: it reads no other worker's counters.
        guard !isModest(endpoint), outlook.places(expectsSmall: false) != nil else {
            reserve(for: client, at: endpoint)
            return false
        }
        if client.isLongLived { return false }
        // A connection's first request may find a place at once.
        guard connection.gate.heldSince == nil || mayHoldMore(for: endpoint) else { throw port.overload.refusal(for: .memory) }
        let bytes = connection.gate.hold(client, for: endpoint.name, at: loop.now)
        held.add(bytes, for: endpoint.name)
        counters[.reservedBytes] += bytes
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

    /// The agents are about to leave, so held requests start now, as far as the budget can take their responses.
    func startAll() {
        for connection in holding.values { release(connection) { _ in outlook.hasRoom ? nil : 0 } }
    }

    func beginCensus() {
        surplus = 0
        bufferingStreams.removeAll(keepingCapacity: true)
    }

    /// A census has found that the request holds this many bytes.
    func measured(_ client: ProxyConnection, bytes: Int) {
        guard let connection = client.http2?.client else { return }
        // Only once, so that a paused video does not slow down its page for good.
        if bytes >= ResponseHistory.largeBytes, !exchange(&client.load.isLarge, with: true) { connection.gate.history.note(bytes: bytes) }
        if bytes > 0, client.forwarding != .extend {
            let count = bufferingStreams[ObjectIdentifier(connection), default: 0] + 1
            bufferingStreams[ObjectIdentifier(connection)] = count
            if count > MemoryOutlook.basePlaces { surplus += bytes }
        }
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
        serveLine()
        for id in exchange(&changed, with: []) {
            guard let connection = holding[id] else { continue }
            release(connection) { placesOrQueue(for: $0, on: connection) }
            guard let since = connection.gate.heldSince else { continue }
            if loop.now - since >= Overload.longWait, outlook.isShortage { port.overload.noteShortage(of: .memory) }
        }
        if !holding.isEmpty, !timer.isScheduled { timer.schedule(after: Overload.sweepInterval) }
    }

    /// Each connection gets its base places before any gets more.
    private func serveLine() {
        for _ in 0..<line.count {
            guard let connection = line.first, places(at: connection.gate.lastEndpoint, on: connection) != 0 else { return }
            line.removeFirst()
            connection.gate.isInLine = false
            release(connection) { min(placesOrQueue(for: $0, on: connection) ?? .max, MemoryOutlook.basePlaces) }
            changed.insert(ObjectIdentifier(connection))
        }
    }

    private func placesOrQueue(for client: ProxyConnection, on connection: HTTP2Client) -> Int? {
        let places = places(at: client.request.target.endpoint, on: connection)
        if places == 0, !exchange(&connection.gate.isInLine, with: true) { line.append(connection) }
        return places
    }

    private func places(at endpoint: Endpoint?, on connection: HTTP2Client) -> Int? {
        guard let endpoint, !isModest(endpoint) else { return nil }
        let buffersLittle = isModest(endpoint, ignoring: endpoint.reservations)
        return outlook.places(expectsSmall: connection.gate.history.expectsSmall, buffersLittle: buffersLittle)
    }

    private func release(_ connection: HTTP2Client, places: (ProxyConnection) -> Int?) {
        let released = connection.gate.release(connection, places: places) { ticket in
            if let client = ticket.client, let endpoint = client.request.target.endpoint { reserve(for: client, at: endpoint) }
            ticket.resume()
        }
        for request in released {
            held.remove(request.bytes, for: request.endpoint)
            counters[.reservedBytes] -= request.bytes
        }
        guard connection.gate.heldSince == nil else { return }
        holding[ObjectIdentifier(connection)] = nil
        if exchange(&connection.gate.isInLine, with: false) { line.removeAll { $0 === connection } }
    }
}
