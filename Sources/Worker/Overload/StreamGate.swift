// While memory is short, an HTTP/2 connection runs only a few downloads of each endpoint at once. The others wait before they reach the
// agent, where they hold only their heads.
//
// A browser sends all its requests before any response arrives. So a request takes a place when it starts. It keeps the place while it
// holds bytes; event streams, long polls and paused videos give it up after a second.

import PikoBase
import PikoReactor
import PikoTransport

/// The held requests of one HTTP/2 connection.
final class StreamGate {
    typealias Request = (ticket: Ticket, endpoint: String, bytes: Int)

    /// How long a request keeps its place without holding bytes, or with a closed window.
    private static let placeTime = Duration.seconds(1)
    /// What a request's objects take. Its head is kept twice besides.
    private static let requestBytes = 4_096

    /// The endpoint of the latest request. It is charged for the connection's own buffers.
    var lastEndpoint: Endpoint?
    var history = ResponseHistory()
    /// Whether the connection waits for its turn at `StreamAdmission`.
    var isInLine = false
    private var held: [Request] = []
    /// When something ahead of the held requests last moved.
    private var progress = (mark: UInt64(0), since: Instant.never)
    /// Since when requests are held without a break.
    private(set) var heldSince: Instant?

    /// Returns the memory that the request takes while it is held.
    func hold(_ client: ProxyConnection, for endpoint: String, at now: Instant) -> Int {
        if heldSince == nil {
            heldSince = now
            progress.since = now
        }
        let bytes = Self.requestBytes + 2 * client.keptBytes
        held.append((Ticket(client), endpoint, bytes))
        return bytes
    }

    /// Starts the requests for which there is a place. `places`: nil if memory is no longer short.
    /// Returns the requests that are held no longer.
    func release(_ connection: HTTP2Client, places: (ProxyConnection) -> Int?, start: (Ticket) -> Void) -> [Request] {
        let now = connection.port.context.loop.now
        var (taken, mark) = Self.survey(connection, at: now)
        mark &+= connection.backlog?.progress ?? 0
        if mark != progress.mark { progress = (mark, now) }
        let limit = connection.port.context.settings.responseTimeout
        var full: Set<String> = []
        var released: [Request] = []
        for request in exchange(&held, with: []) {
            guard let client = request.ticket.client else {
                released.append(request)
                continue
            }
            let allowed = full.contains(request.endpoint) ? 0 : places(client)
            let hasPlace = allowed.map { !connection.isCongested && taken[request.endpoint, default: 0] < $0 } ?? true
            if hasPlace {
                taken[request.endpoint, default: 0] += 1
                progress.since = now
                released.append(request)
                start(request.ticket)
            } else if limit > .zero, now - progress.since >= limit {
                released.append(request)
                request.ticket.refuse(for: .memory)
            } else {
                full.insert(request.endpoint)
                held.append(request)
            }
        }
        if held.isEmpty { heldSince = nil }
        return released
    }

    /// The places that each endpoint has taken, and a number that changes when those streams move.
    private static func survey(_ connection: HTTP2Client, at now: Instant) -> ([String: Int], UInt64) {
        var taken: [String: Int] = [:]
        var mark: UInt64 = 0
        for stream in connection.streams {
            guard let client = stream.delegate as? ProxyConnection, client.load.ticket == nil else { continue }
            // The client may never read this stream again, and wait for the next one.
            if let since = stream.windowClosedSince, now - since >= placeTime { continue }
            let isReserved = client.load.reservation.map { now - $0.since < placeTime } ?? false
            guard isReserved || stream.backlog.buffered > 0 else { continue }
            taken[client.request.target.endpoint?.name ?? "", default: 0] += 1
            mark &+= stream.progress &+ client.carriedBytes.received
        }
        return (taken, mark)
    }
}
