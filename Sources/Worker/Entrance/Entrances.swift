// What a worker has to do with who comes in: whose word about clients counts, connections that a load balancer announces, and the
// number of each address's connections, which the supervisor keeps and the workers report.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport
import PikoWire

/// The worker's part of the ports' entrances.
final class Entrances {
    private let loop: Loop
    private let telemetry: WorkerTelemetry
    let tls: WorkerTLS
    private let nodes: NodeTable
    private var trusted = AddressBlocks()
    private var isJudged = false
    private let quotas: QuotaAccount
    private let key: [UInt8]
    private var ports: [PortRules] = []
    /// For each port, whether the supervisor counts the connections of each address.
    private var countsAddresses: [Bool] = []
    private(set) var roles: PortRoles
    private var openings: [ObjectIdentifier: OpeningReader] = [:]
    /// Connections whose header is being read.
    private var readers: [ObjectIdentifier: ProxyHeaderReader] = [:]
    /// Connections on their way to a sibling.
    private var leaving: [ObjectIdentifier: LeavingStream] = [:]
    /// Whether connections wait in the `ConnectionQueue`.
    var hasQueue = false
    private var reports: [ClientReport] = []
    private var warning = WarningLimit()
    private var certificateWarning = WarningLimit()

    /// What becomes of a connection that was announced: nil when it is gone, or was refused.
    typealias Done = (Channel?, Arrival, consuming ByteBuffer) -> Void

    init(
        _ loop: Loop, _ config: ServerConfig, telemetry: WorkerTelemetry, tls: WorkerTLS, nodes: NodeTable, quotas: QuotaAccount,
        key: [UInt8], supervisor: SupervisorLink
    ) {
        self.loop = loop
        self.telemetry = telemetry
        self.tls = tls
        self.nodes = nodes
        self.quotas = quotas
        self.key = key
        roles = PortRoles(config)
        reports = ListenerKind.allCases.map { ClientReport(loop, supervisor, $0) }
        configure(config)
    }

    /// Applies a new configuration. Open connections stay.
    func configure(_ config: ServerConfig) {
        trusted = AddressBlocks(checked: config.trustedProxies.blocks)
        isJudged = config.trustedProxies.isConfigured
        roles = PortRoles(config)
        let table = PortSettings.table(config)
        ports = table.map { PortRules("\($0.kind.name)", $0.entrance, headerTime: $0.headerTimeout, key: key) }
        countsAddresses = ListenerKind.allCases.map { kind in
            !isShared(kind) && table.contains { $0.kind == kind && $0.entrance.connectionsPerAddressMax > 0 }
        }
    }

    private func isShared(_ listener: ListenerKind) -> Bool { roles.isShared && listener.carriesTraffic }

    func rules(_ listener: ListenerKind) -> PortRules { ports[listener.place] }

    /// Makes rules for clients of another port.
    func rules(_ name: String, _ entrance: ServerConfig.Entrance, _ config: ServerConfig) -> PortRules {
        PortRules(name, entrance, headerTime: config.proxy.http.readHeaderTimeout, key: key)
    }

    // MARK: Rules that the supervisor does not apply

    /// Whether the port's access list admits the address. A load balancer's client is judged after its header.
    func mayConnect(_ listener: ListenerKind, _ peer: PeerAddress) -> Bool {
        let access = ports[listener.place].access
        return access.isOpen || isAnnounced(listener, peer) || access.admits(peer.ip)
    }

    /// Applies the access list and the limits. Returns false if the connection is closed.
    func admit(_ stream: Stream, _ arrival: Arrival, _ rules: PortRules) -> Bool {
        do throws(PortLimits.Refusal) {
            guard arrival.isVouchedFor || rules.access.admits(arrival.peer.ip) else { throw Self.notAllowed }
            stream.attachment = try draw(rules, arrival.peer, withRate: true)
            return true
        } catch {
            refuse(stream, arrival, rules, error.counter, error.reason)
            return false
        }
    }

    /// Counts a connection that another worker has admitted. It stays even if the port has filled up meanwhile.
    func recount(_ channel: Channel, _ rules: PortRules, _ peer: PeerAddress) {
        channel.attachment = try? draw(rules, peer, withRate: false)
    }

    /// Proxies and other nodes bring the connections of many clients.
    private func draw(_ rules: PortRules, _ peer: PeerAddress, withRate: Bool) throws(PortLimits.Refusal) -> AnyObject? {
        let isNode = !nodes.isEmpty && nodes.isMember(peer)
        return try rules.limits.draw(
            from: quotas, address: isNode || isTrusted(peer.ip) ? nil : peer.ip, withRate: withRate && !isNode, now: loop.now)
    }

    private static let notAllowed = PortLimits.Refusal(counter: .refusedByAccess, reason: "the address may not connect")

    /// Reads a ClientHello or a first head.
    func read(
        _ goal: OpeningReader.Goal, from stream: Stream, within time: Duration, input: consuming ByteBuffer,
        _ done: @escaping (OpeningReader.Outcome, consuming ByteBuffer) -> Void
    ) {
        let reader = OpeningReader(stream, goal, input: input) { [unowned self] reader, outcome, input in
            openings[ObjectIdentifier(reader)] = nil
            done(outcome, input)
        }
        openings[ObjectIdentifier(reader)] = reader
        reader.start(within: time)
    }

    // MARK: What requests say

    var trustsProxies: Bool { !trusted.isEmpty }

    /// Whether the address is a proxy's whose word about its clients counts.
    func isTrusted(_ address: @autoclosure () -> IPAddress?) -> Bool { !trusted.isEmpty && address().map(trusted.contains) == true }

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

    /// Reads the header and begins the port's TLS; `done` follows, with the client that it names.
    func read(_ stream: Stream, _ arrival: Arrival, _ done: @escaping Done) {
        readHeader(stream, arrival, ports[arrival.listener.place]) { [unowned self] announced, rest in
            guard let announced else { return done(nil, arrival, ByteBuffer()) }
            secure(stream, announced, tls.beginning(arrival.listener), rest, done)
        }
    }

    /// Reads the header alone. `done` gets nil if the connection is gone or was refused.
    func readHeader(_ stream: Stream, _ arrival: Arrival, _ rules: PortRules, _ done: @escaping (Arrival?, consuming ByteBuffer) -> Void) {
        // Other nodes may have a load balancer's address, and announce nobody. They never use `proxy.ports`.
        let isOptional = arrival.listener != .tcp && nodes.isMember(arrival.peer)
        let reader = ProxyHeaderReader(stream, time: rules.headerTime, isOptional: isOptional) { [unowned self] reader, outcome in
            readers[ObjectIdentifier(reader)] = nil
            var announced = arrival
            announced.isVouchedFor = arrival.listener != .tcp
            switch consume outcome {
            case .read(let header, let rest):
                guard let source = header.source else { return done(announced, rest) }
                announced.peer = PeerAddress(ip: source.address, port: source.port)
                announced.isVouchedFor = false
                if rules.access.admits(announced.peer.ip) { return done(announced, rest) }
                refuse(stream, announced, rules, Self.notAllowed.counter, Self.notAllowed.reason)
            case .none(let rest): return done(announced, rest)
            case .refused(let reason): refuse(stream, arrival, rules, .refusedByProxyHeader, reason)
            case .ended: break
            }
            done(nil, ByteBuffer())
        }
        readers[ObjectIdentifier(reader)] = reader
        reader.start()
    }

    /// Puts TLS on the connection, if the port speaks it. `rest`: what was read of it.
    func secure(
        _ stream: Stream, _ arrival: Arrival, _ beginning: WorkerTLS.Beginning, _ rest: consuming ByteBuffer, _ done: Done
    ) {
        switch beginning {
        case .plain: done(stream, arrival, rest)
        case .refused:
            stream.closeNow()
            warnOfCertificate(arrival.listener)
            done(nil, arrival, ByteBuffer())
        case .secure(let context):
            let time = rules(arrival.listener == .tcp ? .proxy : arrival.listener).headerTime
            let attachment = stream.attachment.take()
            let channel = try? TLSChannel(tls.engine, over: stream, context: context, early: rest.span, handshakeLimit: time)
            channel?.attachment = attachment
            channel?.client = SocketAddress(encoded: arrival.peer.bytes.span)
            done(channel, arrival, ByteBuffer())
        }
    }

    /// Takes the socket out of the loop. `done` gets nil if the connection is gone.
    func detach(_ stream: Stream, input: consuming ByteBuffer, _ done: @escaping (consuming OwnedDescriptor?, consuming ByteBuffer) -> Void) {
        let left = LeavingStream(stream, input: input) { [unowned self] left, descriptor, input in
            leaving[ObjectIdentifier(left)] = nil
            done(descriptor, input)
        }
        leaving[ObjectIdentifier(left)] = left
    }

    private func refuse(_ stream: Stream, _ arrival: Arrival, _ rules: PortRules, _ counter: Counter, _ reason: StaticString) {
        stream.closeNow()
        telemetry.refused(counter)
        guard warning.isDue(loop.now) else { return }
        telemetry.log.warn(.server, "connection refused") {
            $0.field("port", rules.name)
            $0.field("reason", reason)
            if let address = arrival.peer.ip { $0.field("client_addr", address.description) }
        }
    }

    /// The port is to speak TLS, and its certificates did not come.
    func warnOfCertificate(_ listener: ListenerKind) {
        guard certificateWarning.isDue(loop.now) else { return }
        telemetry.log.error(.server, "no certificate for the port; connections are dropped") { $0.field("port", listener.name) }
    }

    /// Whether no header is being read, and no connection is queued or leaving.
    var isIdle: Bool { !hasQueue && readers.isEmpty && openings.isEmpty && leaving.isEmpty }

    /// Gives up connections that have not said who they are.
    func close() {
        for reader in Array(readers.values) { reader.giveUp() }
        for reader in Array(openings.values) { reader.giveUp() }
        for stream in Array(leaving.values) { stream.giveUp() }
    }

    // MARK: The connections of each address

    /// Counts the connection for the address that its socket has, while the channel lives here; not that of a proxy, which brings the
    /// connections of many. `accepted`: the supervisor has counted it already, for this address, which the socket of a client that has
    /// left meanwhile does not know any more.
    func lease(_ channel: Channel, _ listener: ListenerKind, accepted: PeerAddress? = nil) {
        if isShared(listener), accepted == nil, channel.attachment == nil, let peer = Self.address(of: channel) {
            return recount(channel, ports[listener.place], peer)
        }
        guard countsAddresses[listener.place], channel.attachment == nil, let peer = accepted ?? Self.address(of: channel),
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
        guard countsAddresses[listener.place], !isTrusted(peer.ip) else { return }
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
        var bytes = InlineArray<18, UInt8>(repeating: 0)
        for index in 0..<8 {
            let shift = UInt64(56 - 8 * index)
            bytes[index] = UInt8(truncatingIfNeeded: ip.high >> shift)
            bytes[index + 8] = UInt8(truncatingIfNeeded: ip.low >> shift)
        }
        bytes[16] = UInt8(truncatingIfNeeded: port >> 8)
        bytes[17] = UInt8(truncatingIfNeeded: port)
        self = PeerAddress(encoded: bytes.span) ?? .none
    }
}
