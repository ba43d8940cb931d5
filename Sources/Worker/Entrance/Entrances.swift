// What a worker has to do with who comes in: whose word about clients counts, connections that a load balancer announces, and the
// number of each address's connections, which the supervisor keeps and the workers report.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// The worker's part of the ports' entrances.
final class Entrances {
    private struct Port {
        var access: AddressAccess
        var isAnnounced: Bool
        var countsAddresses: Bool
        var headerTime: Duration
    }

    private let loop: Loop
    private let telemetry: WorkerTelemetry
    private let tls: WorkerTLS
    private let nodes: NodeTable
    private var trusted = AddressBlocks()
    private var isJudged = false
    private var ports: [Port] = []
    /// Connections whose header is being read.
    private var readers: [ObjectIdentifier: ProxyHeaderReader] = [:]
    /// Connections whose header was read, and whose TLS has not begun.
    private var securing: [ObjectIdentifier: SecureBeginning] = [:]
    private var reports: [ClientReport] = []
    private var warning = WarningLimit()
    private var certificateWarning = WarningLimit()

    /// What becomes of a connection that was announced: nil when it is gone, or was refused.
    typealias Done = (Channel?, Arrival, consuming ByteBuffer) -> Void

    /// The time for a header where the port's own time for heads is without limit.
    private static let headerTime = Duration.seconds(10)

    init(
        _ loop: Loop, _ config: ServerConfig, telemetry: WorkerTelemetry, tls: WorkerTLS, nodes: NodeTable, supervisor: SupervisorLink
    ) {
        self.loop = loop
        self.telemetry = telemetry
        self.tls = tls
        self.nodes = nodes
        reports = ListenerKind.allCases.map { ClientReport(loop, supervisor, $0) }
        configure(config)
    }

    /// Applies a new configuration. Open connections stay.
    func configure(_ config: ServerConfig) {
        trusted = AddressBlocks(checked: config.trustedProxies.blocks)
        isJudged = config.trustedProxies.isConfigured
        ports = PortSettings.table(config).map { port in
            let (entrance, time) = (port.entrance, port.headerTimeout)
            return Port(
                access: AddressAccess(allow: AddressBlocks(checked: entrance.allow), deny: AddressBlocks(checked: entrance.deny)),
                isAnnounced: entrance.usesProxyProtocol, countsAddresses: entrance.connectionsPerAddressMax > 0,
                headerTime: time == .zero ? Self.headerTime : time)
        }
    }

    // MARK: What requests say

    /// Whether the address is a proxy's whose word about its clients counts.
    func isTrusted(_ address: IPAddress?) -> Bool { address.map(trusted.contains) ?? false }

    /// What becomes of what requests from there say about the way that they came.
    func forwarding(from peer: PeerAddress) -> Forwarding {
        if !isJudged { return .append }
        return isTrusted(peer.ip) ? .extend : .replace
    }

    // MARK: Headers of load balancers

    /// Whether the connection, which has just come, begins with a load balancer's header.
    func isAnnounced(_ listener: ListenerKind, _ peer: PeerAddress) -> Bool {
        ports[listener.place].isAnnounced && isTrusted(peer.ip)
    }

    /// Reads the header; `done` follows, with the client that it names.
    func read(_ stream: Stream, _ arrival: Arrival, _ done: @escaping Done) {
        let port = ports[arrival.listener.place]
        // Other nodes may have a load balancer's address, and announce nobody.
        let reader = ProxyHeaderReader(stream, time: port.headerTime, isOptional: nodes.isMember(arrival.peer)) { [unowned self] reader, outcome in
            readers[ObjectIdentifier(reader)] = nil
            switch consume outcome {
            case .read(let header, let rest):
                var announced = arrival
                if let source = header.source { announced.peer = PeerAddress(ip: source.address, port: source.port) }
                if header.source != nil, !port.access.admits(announced.peer.ip) {
                    refuse(stream, announced, .refusedByAccess, "the address may not connect")
                    done(nil, announced, ByteBuffer())
                } else {
                    secure(stream, announced, rest, done)
                }
            case .none(let rest): secure(stream, arrival, rest, done)
            case .refused(let reason):
                refuse(stream, arrival, .refusedByProxyHeader, reason)
                done(nil, arrival, ByteBuffer())
            case .ended: done(nil, arrival, ByteBuffer())
            }
        }
        readers[ObjectIdentifier(reader)] = reader
        reader.start()
    }

    /// Puts TLS on the connection, if the port speaks it: behind the header.
    private func secure(_ stream: Stream, _ arrival: Arrival, _ rest: consuming ByteBuffer, _ done: @escaping Done) {
        switch tls.beginning(arrival.listener) {
        case .plain: done(stream, arrival, rest)
        case .refused:
            stream.closeNow()
            warnOfCertificate(arrival.listener)
            done(nil, arrival, ByteBuffer())
        case .secure(let context):
            let beginning = SecureBeginning(tls.engine, stream, context, early: rest) { [unowned self] beginning, channel in
                securing[ObjectIdentifier(beginning)] = nil
                channel?.setNoDelay()
                channel?.limitUnsent()
                done(channel, arrival, ByteBuffer())
            }
            securing[ObjectIdentifier(beginning)] = beginning
            beginning.start()
        }
    }

    private func refuse(_ stream: Stream, _ arrival: Arrival, _ counter: Counter, _ reason: StaticString) {
        stream.closeNow()
        telemetry.refused(counter)
        guard warning.isDue(loop.now) else { return }
        telemetry.log.warn(.server, "connection refused") {
            $0.field("port", arrival.listener.name)
            $0.field("reason", reason)
            if let address = arrival.peer.ip { $0.field("client_addr", address.description) }
        }
    }

    /// The port is to speak TLS, and its certificates did not come.
    func warnOfCertificate(_ listener: ListenerKind) {
        guard certificateWarning.isDue(loop.now) else { return }
        telemetry.log.error(.server, "no certificate for the port; connections are dropped") { $0.field("port", listener.name) }
    }

    /// Whether no header is being read, and no TLS put on what had one.
    var isIdle: Bool { readers.isEmpty && securing.isEmpty }

    /// Gives up connections that have not said who they are.
    func close() {
        for reader in Array(readers.values) { reader.giveUp() }
        for beginning in Array(securing.values) { beginning.giveUp() }
    }

    // MARK: The connections of each address

    /// Counts the connection for the address that its socket has, while the channel lives here; not that of a proxy, which brings the
    /// connections of many. `accepted`: the supervisor has counted it already, for this address, which the socket of a client that has
    /// left meanwhile does not know any more.
    func lease(_ channel: Channel, _ listener: ListenerKind, accepted: PeerAddress? = nil) {
        guard ports[listener.place].countsAddresses, channel.attachment == nil, let peer = accepted ?? Self.address(of: channel),
            !isTrusted(peer.ip)
        else { return }
        let report = reports[listener.place]
        if accepted == nil { report.came(peer) }
        channel.attachment = ClientLease(report, peer)
    }

    private static func address(of channel: Channel) -> PeerAddress? {
        channel.peer.flatMap { PeerAddress(encoded: $0.encoded.span) }
    }

    /// A connection that the supervisor has counted could not be taken.
    func lost(_ listener: ListenerKind, _ peer: PeerAddress) {
        guard ports[listener.place].countsAddresses, !isTrusted(peer.ip) else { return }
        reports[listener.place].went(peer)
    }
}

/// Holds the place of one connection of an address.
private final class ClientLease {
    private let report: ClientReport
    private let peer: PeerAddress

    init(_ report: ClientReport, _ peer: PeerAddress) {
        self.report = report
        self.peer = peer
    }

    deinit { report.went(peer) }
}

/// What the supervisor is told about the connections of a port, once a turn.
private final class ClientReport: AfterTurn {
    private let loop: Loop
    private let supervisor: SupervisorLink
    private let listener: ListenerKind
    private var came: [PeerAddress] = []
    private var went: [PeerAddress] = []

    init(_ loop: Loop, _ supervisor: SupervisorLink, _ listener: ListenerKind) {
        self.loop = loop
        self.supervisor = supervisor
        self.listener = listener
    }

    func came(_ peer: PeerAddress) {
        came.append(peer)
        loop.afterTurn(self)
    }

    func went(_ peer: PeerAddress) {
        went.append(peer)
        loop.afterTurn(self)
    }

    override func run() {
        while !came.isEmpty || !went.isEmpty {
            let (first, last) = (came.prefix(ControlLimits.clientsMax), went.prefix(ControlLimits.clientsMax))
            came.removeFirst(first.count)
            went.removeFirst(last.count)
            supervisor.send(.clients(listener: listener, came: Array(first), went: Array(last)))
        }
    }
}

extension PeerAddress {
    /// The address as text, for X-Forwarded-For and logs.
    var hostText: [UInt8] { SocketAddress(encoded: bytes.span).map { Array($0.host.utf8) } ?? [] }

    /// From an address and a port.
    init(ip: IPAddress, port: UInt16) {
        let bytes = ip.bytes + [UInt8(truncatingIfNeeded: port >> 8), UInt8(truncatingIfNeeded: port)]
        self = PeerAddress(encoded: bytes.span) ?? .none
    }
}
