// Routes a PostgreSQL CancelRequest that came without TLS to a port that routes by SNI or asks for a client certificate.
//
// Such a request has neither, so it follows its address's open PostgreSQL connections on that port (Supervisor/Routes/PostgresSurvey.swift).
// It holds a secret key that a recipient could replay, so it never goes out while those connections lead to several owners.

import PikoBase
import PikoControl
import PikoDatagrams
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport

/// The cancel requests of one worker.
final class CancelRouter {
    private enum Drop: String {
        case noConnection = "its address has no PostgreSQL connection on this port"
        case severalOwners = "its address has PostgreSQL connections to several owners on this port"
        case unknown = "the PostgreSQL connections of its address are not all known"
    }

    private struct Request {
        let packet: [UInt8]
        let stream: Stream
        let arrival: Arrival
        var report: [UInt8] = []
        var timer: CallbackTimer?
    }

    /// Tells these questions' numbers from all others.
    private static let mark: UInt64 = 1 << 58
    private static let waitingMax = 1_024
    private static let answerTime = Duration.seconds(10)
    private static let recipientsMax = 4
    private static let warningInterval = Duration.seconds(60)

    private unowned let port: ProxyPort
    private let supervisor: SupervisorLink
    private var waiting: [UInt64: Request] = [:]
    private var nextNumber = CancelRouter.mark
    /// For each reason, so that strangers' requests hide no other one.
    private var nextWarnings: [Drop: Instant] = [:]

    init(_ port: ProxyPort, _ supervisor: SupervisorLink) {
        (self.port, self.supervisor) = (port, supervisor)
        supervisor.reportReaders.append { [weak self] in self?.reportPage($0, $1, isLast: $2) }
    }

    /// Takes over the client's connection, which must be paused.
    func route(_ packet: [UInt8], from stream: Stream, _ arrival: Arrival) {
        var request = Request(packet: packet, stream: stream, arrival: arrival)
        guard let address = arrival.peer.ip, let local = stream.local else { return drop(request, .noConnection) }
        guard waiting.count < Self.waitingMax else { return drop(request, .unknown, "too many cancel requests wait at this worker") }
        let number = nextNumber
        nextNumber += 1
        request.timer = CallbackTimer(port.context.loop) { [unowned self] in
            if let late = waiting.removeValue(forKey: number) { drop(late, .unknown, "the supervisor did not answer") }
        }
        request.timer?.schedule(after: Self.answerTime)
        waiting[number] = request
        supervisor.send(.reportRequest(request: number, path: PostgresClient(address: address, port: local.port).question))
    }

    private func reportPage(_ number: UInt64, _ page: [UInt8], isLast: Bool) {
        waiting[number]?.report += page
        guard isLast, let request = waiting.removeValue(forKey: number) else { return }
        request.timer?.cancel()
        let report = JSONValue(document: request.report) ?? .null
        guard let endpoints = report["endpoints"]?.allStrings else { return drop(request, .unknown, report.text("error")) }
        switch Set(endpoints.map(port.hosts.places.map.owner(ofEndpoint:))).count {
        case 0: drop(request, .noConnection)
        case 1: offer(request, to: endpoints.prefix(Self.recipientsMax))
        default: drop(request, .severalOwners)
        }
    }

    /// The client waits for the close, so that the request can't hit its next statement.
    private func offer(_ request: Request, to endpoints: ArraySlice<String>) {
        var running = endpoints.count
        for endpoint in endpoints {
            let (near, far) = LocalChannel.pair(port.context.loop)
            near.delegate = OfferEnd(near) { [port] in
                running -= 1
                guard running == 0 else { return }
                request.stream.close()
                port.connections.notServed(.proxy)
            }
            var target = RawTarget(endpoint)
            target.isCancel = true
            RawConnection(port, request.arrival, target, channel: far, early: request.packet.span).start()
        }
    }

    /// The client reports success all the same, so only the log shows it.
    private func drop(_ request: Request, _ reason: Drop, _ detail: String = "") {
        let now = port.context.loop.now
        let isDue = now >= nextWarnings[reason] ?? now
        if isDue { nextWarnings[reason] = now + Self.warningInterval }
        port.telemetry.count(PortCounter.invalid)
        port.telemetry.log.log(isDue ? .warn : .debug, .proxy, "dropped a PostgreSQL cancel request without TLS; its statement goes on") {
            $0.field("reason", reason.rawValue)
            if !detail.isEmpty { $0.field("err", detail) }
            if let local = request.stream.local { $0.field("addr", local.description) }
            if let address = request.arrival.peer.ip { $0.field("client_addr", address) }
            $0.field("hint", "use a plain TCP port with PostgreSQL's own TLS, or piko connect (docs/ports.md)")
        }
        request.stream.abort()
        port.connections.notServed(.proxy)
    }
}

/// Waits for the end of one offer, which a local channel always reports as a failure. Until then, it and its channel keep each other alive.
private final class OfferEnd: ChannelDelegate {
    private let channel: Channel
    private let ended: () -> Void

    init(_ channel: Channel, ended: @escaping () -> Void) {
        self.channel = channel
        self.ended = ended
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) { ended() }
}
