// Takes the connections whose socket alone does not say who serves them: those of `proxy.ports`, and those of a proxy port that is
// shared with agents, passes TLS through, has automatic certificates or steers its TLS clients.
//
//     PROXY header ──► access list, limits ──► ClientHello or first head ──► client, agent, admin, raw client or redirect
//
// On a shared port, the role's own access list and limits apply once the role is known.

import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport
import PikoWire

/// Keeps a client of `proxy.ports` out of `proxy.limits.max_connections` while its channel lives.
private final class TCPClientTag {
    private let telemetry: WorkerTelemetry
    /// The client's place in its own port's limits.
    private let place: AnyObject?

    init(_ telemetry: WorkerTelemetry, holding place: AnyObject?) {
        self.telemetry = telemetry
        self.place = place
        telemetry.tcpClientCame()
    }

    deinit { telemetry.tcpClientLeft() }
}

/// Sorts new connections. All count as connections of the proxy port until one turns out to be an agent's.
final class Reception {
    /// One entry of `proxy.ports`.
    private struct TCPPort {
        let config: TCPPortConfig
        let rules: PortRules
    }

    private unowned let port: ProxyPort
    private let tls: WorkerTLS
    private let waits: CertificateWaits
    private let steering: Steering
    private var tcpPorts: [TCPPort] = []
    private var redirect: HTTPSRedirect
    /// For connections of a shared port whose role is not known yet.
    private var unsorted: PortRules
    /// Whether a connection of the proxy port can't be served before its first bytes are known.
    private var needsOpening = false

    private static let redirectLimits = HeadLimits(bytesMax: 32_768)
    /// Where only steering wants the ClientHello: how long to wait for it.
    private static let steeringTime = Duration.milliseconds(250)

    init(_ port: ProxyPort, tls: WorkerTLS, _ config: ServerConfig) {
        self.port = port
        self.tls = tls
        steering = Steering(port)
        waits = CertificateWaits(port.context.loop, tls.automatic)
        redirect = HTTPSRedirect(config.proxy)
        unsorted = port.entrances.rules(.proxy)
        configure(config)
    }

    /// Applies a new configuration, after `Entrances` has. Open connections stay.
    func configure(_ config: ServerConfig) {
        tcpPorts = config.proxy.ports.filter { !$0.isUDP }.map {
            TCPPort(config: $0, rules: entrances.rules("\($0.address.numbers.lowerBound)", $0.entrance, config))
        }
        redirect = HTTPSRedirect(config.proxy)
        let servesAdmins = config.proxy.tls.isEnabled && !entrances.roles.adminHost.isEmpty
        needsOpening = servesAdmins || entrances.roles.isShared || config.proxy.passthrough.isEnabled || config.proxy.tls.isAutomatic
        unsorted =
            config.sharesPort
            ? entrances.rules("shared", SharedPort.entrance(config), config) : entrances.rules(.proxy)
    }

    private var entrances: Entrances { port.entrances }

    /// Whether new connections of the port come here.
    func sorts(_ listener: ListenerKind) -> Bool {
        listener == .tcp || listener == .proxy && (needsOpening || port.config.tls.isEnabled && port.routes.workerCount > 1)
    }

    private func tcpPort(of stream: Stream) -> (port: TCPPort, number: UInt16)? {
        guard let number = stream.local?.port else { return nil }
        return tcpPorts.first { $0.config.address.numbers.contains(number) }.map { ($0, number) }
    }

    /// Whether a client's port still admits it, and still leads to the endpoint's owner. `number`: `RequestPhases.localPort`.
    func stillAdmits(_ peer: PeerAddress, at number: UInt16?, to endpoint: String) -> Bool {
        if number == 0 { return true }
        guard let number else { return entrances.mayConnect(.proxy, peer) }
        if number == port.config.bindAddress.port {
            return ServerNames(port).proxyPassesThrough(to: endpoint) && entrances.mayConnect(.proxy, peer)
        }
        // `RemovedPorts` judges the clients of a port that a reload has closed or moved.
        guard let tcp = tcpPorts.first(where: { $0.config.address.numbers.contains(number) }) else { return true }
        let owners = port.hosts.places.map
        if tcp.config.route == .endpoint, owners.owner(ofEndpoint: tcp.config.endpointID) != owners.owner(ofEndpoint: endpoint) {
            return false
        }
        return tcp.rules.access.admits(peer.ip) && admitsTenant(of: endpoint, at: tcp.config)
    }

    private func admitsTenant(of endpoint: String, at tcp: TCPPortConfig) -> Bool {
        guard let tenant = port.authentications.tenants.named(NameSearch.tenant(endpoint)) else { return true }
        return tcp.admits(tenant.visitorAccess)
    }

    /// The endpoints of the client's open connections at this worker. Of too many, it lists enough to show that.
    func postgresEndpoints(of client: PostgresClient) -> [String] {
        // Behind one balancer, nodes may listen on different numbers. Any port may then be the client's.
        let hasPort = client.port == port.config.bindAddress.port || tcpPorts.contains { $0.config.address.numbers.contains(client.port) }
        var endpoints: Set<String> = []
        for stream in port.connections.streams.values where stream.isPostgres && stream.request.origin.peer.ip == client.address {
            guard !hasPort || stream.request.localPort == client.port, let endpoint = stream.request.target.endpoint else { continue }
            endpoints.insert(endpoint.name)
        }
        return Array(endpoints.prefix(PostgresClient.endpointsMax + 1))
    }

    /// The address list of the port at which a raw client came in.
    func access(at stream: Stream) -> AddressAccess { (tcpPort(of: stream)?.port.rules ?? entrances.rules(.proxy)).access }

    /// Takes a connection that the supervisor has just accepted.
    func accept(_ stream: Stream, _ arrival: Arrival) {
        guard arrival.listener == .tcp else {
            entrances.lease(stream, .proxy, accepted: arrival.peer)
            // Without sharing, the supervisor has applied the limits.
            return enter(stream, arrival, unsorted, isLimited: entrances.roles.isShared) { [self] in sort(stream, $0, input: $1) }
        }
        guard let (tcp, number) = tcpPort(of: stream) else { return turnAway(stream, arrival, .unknown, "a reload has closed the port") }
        enter(stream, arrival, tcp.rules, isLimited: true) { [self] in
            stream.attachment = TCPClientTag(port.telemetry, holding: stream.attachment)
            serve(stream, $0, at: tcp.config, number, input: $1)
        }
    }

    /// Takes a raw client that a sibling has sorted.
    func adopt(_ stream: Stream, _ arrival: Arrival, input: consuming ByteBuffer) {
        guard let target = RawTarget(takingFrom: &input) else { return turnAway(stream, arrival, .invalid, "a sibling named no endpoint") }
        if let tcp = tcpPort(of: stream) {
            entrances.recount(stream, tcp.port.rules, arrival.peer)
            stream.attachment = TCPClientTag(port.telemetry, holding: stream.attachment)
        } else {
            entrances.lease(stream, .proxy)
        }
        RawConnection(port, arrival, target, channel: stream, early: input.span).start()
    }

    /// Takes a TLS client whose ClientHello a sibling has read. A shared port's limits apply only now, so that none escapes them on its way.
    func adopt(steered stream: Stream, _ arrival: Arrival, input: consuming ByteBuffer) {
        if !entrances.roles.isShared { entrances.lease(stream, .proxy) }
        sort(stream, arrival, input: input)
    }

    /// Reads a load balancer's header if one is due, and applies the rules to the client.
    private func enter(
        _ stream: Stream, _ arrival: Arrival, _ rules: PortRules, isLimited: Bool,
        next: @escaping (Arrival, consuming ByteBuffer) -> Void
    ) {
        let admit = { [self] (arrival: Arrival, input: consuming ByteBuffer) in
            guard !isLimited || entrances.admit(stream, arrival, rules) else { return port.connections.notServed(.proxy) }
            next(arrival, input)
        }
        guard rules.isAnnounced, entrances.isTrusted(arrival.peer.ip) else { return admit(arrival, ByteBuffer()) }
        entrances.readHeader(stream, arrival, rules) { [self] arrival, input in
            if let arrival { admit(arrival, input) } else { port.connections.notServed(.proxy) }
        }
    }

    // MARK: The proxy port

    private func sort(_ stream: Stream, _ arrival: Arrival, input: consuming ByteBuffer) {
        let isSecure = port.config.tls.isEnabled
        let parser = HeadParser(kind: .request, limits: port.context.settings.headLimits)
        let goal: OpeningReader.Goal = isSecure ? .hello(TLSOpening(answersPostgres: port.config.passthrough.isEnabled)) : .head(parser)
        entrances.read(goal, from: stream, within: needsOpening ? unsorted.headerTime : Self.steeringTime, input: input) { [self] in
            sort(stream, arrival, by: $0, input: $1)
        }
    }

    private func sort(_ stream: Stream, _ arrival: Arrival, by outcome: OpeningReader.Outcome, input: consuming ByteBuffer) {
        switch outcome {
        case .hello(let hello, let isPostgres):
            if port.config.passthrough.isEnabled, let endpoint = hello.serverName.flatMap(ServerNames(port).passedThroughAtProxy) {
                guard takeRole(.proxy, stream, arrival) else { return }
                return passThrough(stream, arrival, RawTarget(endpoint, hello, isPostgres: isPostgres), input: input)
            }
            if isPostgres { return refuseName(stream, arrival, hello) }
            if hello.isChallenge, port.config.tls.isAutomatic { return answerChallenge(stream, arrival, hello, input: input) }
            if hello.serverName == entrances.roles.agentHost { return serve(stream, arrival, as: .upstream, hello, input: input) }
            if entrances.roles.isAdminHost(hello.serverName) { return serve(stream, arrival, as: .proxy, hello, input: input) }
            guard let (sibling, step) = steering.destination(of: arrival, name: hello.serverName, socket: stream.descriptor) else {
                return serve(stream, arrival, as: .proxy, hello, input: input)
            }
            send(stream, arrival, to: sibling, step, input: input)
        case .head(let head):
            let isAgent = input.withSpan(0..<input.count) { entrances.roles.isForAgents(head, $0) }
            serve(stream, arrival, as: isAgent ? .upstream : .proxy, input: input)
        // The clients' side has the right answer for these, and HTTP/2 starts with such a head.
        case .badHead, .badHello(.notTLS): serve(stream, arrival, as: .proxy, input: input)
        case .badHello where !needsOpening, .timedOut where !needsOpening: serve(stream, arrival, as: .proxy, input: input)
        case .ended where !needsOpening:
            let peer = SocketAddress(encoded: arrival.peer.bytes.span)
            port.telemetry.handshakeFailed("the connection ended in the TLS handshake", peer: peer, isServer: true, hasSent: !input.isEmpty)
            port.connections.notServed(.proxy)
        case .cancel(let length): if takeRole(.proxy, stream, arrival) { passCancel(stream, arrival, nil, length, input: input) }
        case .badHello, .timedOut, .ended: failed(stream, arrival, outcome, hasSent: !input.isEmpty)
        }
    }

    private func send(_ stream: Stream, _ arrival: Arrival, to sibling: UInt32, _ step: SteeringStep, input: consuming ByteBuffer) {
        entrances.detach(stream, input: input) { [port] (descriptor: consuming OwnedDescriptor?, input: consuming ByteBuffer) in
            defer { port.connections.notServed(.proxy) }
            guard let descriptor else { return }
            if port.siblings.isLinked(sibling) {
                let hello = [UInt8](copying: input.span)
                port.siblings.move(descriptor, to: sibling, listener: .proxy, client: arrival.peer, moves: 0, input: hello.span, step: step)
            } else {
                port.connections.adopt(
                    descriptor, Arrival(listener: .proxy, peer: arrival.peer, steered: (.returned, sibling)), input: input)
            }
        }
    }

    /// Applies the role's own rules. Returns false if the connection is closed.
    private func takeRole(_ role: ListenerKind, _ stream: Stream, _ arrival: Arrival) -> Bool {
        if !entrances.roles.isShared || entrances.admit(stream, arrival, entrances.rules(role)) { return true }
        port.connections.notServed(.proxy)
        return false
    }

    private func serve(
        _ stream: Stream, _ arrival: Arrival, as role: ListenerKind, _ hello: ClientHello? = nil, input: consuming ByteBuffer
    ) {
        guard takeRole(role, stream, arrival) else { return }
        guard tls.isAutomatic(role) else { return begin(stream, arrival, as: role, tls.beginning(role), hello?.serverName, input: input) }
        if role == .proxy, let hello, hello.isLink, let beginning = tls.beginningOfLink(name: hello.serverName) {
            return begin(stream, arrival, as: role, beginning, hello.serverName, input: input)
        }
        chooseCertificate(stream, arrival, as: role, name: hello?.serverName, mayWait: waits.hasRoom, input: input)
    }

    private func begin(
        _ stream: Stream, _ arrival: Arrival, as role: ListenerKind, _ beginning: WorkerTLS.Beginning, _ name: String?,
        input: consuming ByteBuffer
    ) {
        if role == .upstream { port.telemetry.connectionBecameAgent() }
        let sorted = Arrival(listener: role, peer: arrival.peer, isForAdminHost: entrances.roles.isAdminHost(name))
        let isOffered = arrival.steered?.step == .offered
        entrances.secure(stream, sorted, beginning, input) { channel, arrival, input in
            if isOffered, let channel { steering.keep(channel, name: name) }
            if let channel { port.connections.serve(channel, arrival, input: input) } else { port.connections.notServed(role) }
        }
    }

    // MARK: Automatic certificates

    private func chooseCertificate(
        _ stream: Stream, _ arrival: Arrival, as role: ListenerKind, name: String?, mayWait: Bool, input: consuming ByteBuffer
    ) {
        switch tls.beginning(role, name: name, mayWait: mayWait) {
        case .refused?:
            port.telemetry.count(CertificateCounter.handshakesRefused)
            turnAway(
                stream, arrival, .unknown, "no certificate for this name", hasSent: true, alert: ClientHello.unrecognizedName, name: name)
        case let beginning?: begin(stream, arrival, as: role, beginning, name, input: input)
        case nil:
            port.telemetry.count(CertificateCounter.handshakesWaited)
            let early = [UInt8](copying: input.span)
            waits.add(name ?? tls.automatic.mainName) { [self] in
                guard stream.isAlive else { return port.connections.notServed(.proxy) }
                var input = ByteBuffer()
                input.append(early.span)
                chooseCertificate(stream, arrival, as: role, name: name, mayWait: false, input: input)
            }
        }
    }

    private func answerChallenge(_ stream: Stream, _ arrival: Arrival, _ hello: ClientHello, input: consuming ByteBuffer) {
        guard let context = hello.serverName.flatMap(tls.automatic.challengeContext) else {
            return turnAway(stream, arrival, .unknown, "no such challenge", alert: ClientHello.unrecognizedName, name: hello.serverName)
        }
        port.telemetry.count(CertificateCounter.challenges)
        entrances.secure(stream, arrival, .secure(context), input) { [self] channel, _, _ in
            guard let channel else { return port.connections.notServed(.proxy) }
            TLSChallenge(channel, port.context.loop) { [self] in port.connections.notServed(.proxy) }
        }
    }

    // MARK: proxy.ports

    private func serve(_ stream: Stream, _ arrival: Arrival, at tcp: TCPPortConfig, _ number: UInt16, input: consuming ByteBuffer) {
        switch tcp.route {
        case .redirect: answerWithRedirect(stream, arrival, input: input)
        case .sni:
            readHello(stream, arrival, input: input) { [self] hello, isPostgres, input in
                guard let endpoint = hello.serverName.flatMap(ServerNames(port).passedThrough), admitsTenant(of: endpoint, at: tcp) else {
                    return refuseName(stream, arrival, hello)
                }
                passThrough(stream, arrival, RawTarget(endpoint, hello, isPostgres: isPostgres), input: input)
            }
        case .endpoint, .agents:
            guard let endpoint = tcp.route == .agents ? port.claimTable.endpoint(ofPort: number) : tcp.endpointID else {
                return turnAway(stream, arrival, .unknown, "no agent has claimed the port")
            }
            port.telemetry.count(PortCounter.tcp)
            if tcp.tls.isEnabled { return terminate(stream, arrival, RawTarget(endpoint), at: tcp, input: input) }
            RawConnection(port, arrival, RawTarget(endpoint), channel: stream, early: input.span).start()
        }
    }

    private func passThrough(_ stream: Stream, _ arrival: Arrival, _ target: RawTarget, input: consuming ByteBuffer) {
        port.telemetry.count(PortCounter.passedThrough)
        RawConnection(port, arrival, target, channel: stream, early: input.span).start()
    }

    /// Ends TLS here. It reads the ClientHello first, so that Postgres clients get their answer.
    private func terminate(_ stream: Stream, _ arrival: Arrival, _ target: RawTarget, at tcp: TCPPortConfig, input: consuming ByteBuffer) {
        // A client without TLS can show no certificate.
        let cancelsAt = tcp.tls.clientAuthorities.isEmpty ? target : nil
        readHello(stream, arrival, input: input, cancelsAt: cancelsAt) { [self] hello, isPostgres, input in
            var target = target
            target.mayCancel = isPostgres || hello.offersPostgres
            // Browsers send a host's cookies to all its ports, and the server's certificate covers other owners' hosts.
            let browsedHost = tcp.route == .agents && hello.offersHTTP ? hello.serverName : nil
            if let host = browsedHost, ServerNames(port).isForeign(host, to: target.endpoint) {
                return turnAway(
                    stream, arrival, .unknown, "the host and the port have different owners", alert: ClientHello.unrecognizedName,
                    name: host)
            }
            entrances.secure(stream, arrival, tls.beginning(tcp), input) { [self] channel, arrival, _ in
                guard let channel else { return port.connections.notServed(.proxy) }
                (channel as? TLSChannel)?.takeAnyProtocol()
                RawConnection(port, arrival, target, channel: channel, early: Span()).start()
            }
        }
    }

    /// `cancelsAt`: where a CancelRequest of Postgres goes that comes in place of the ClientHello. Nil if the port alone does not say.
    private func readHello(
        _ stream: Stream, _ arrival: Arrival, input: consuming ByteBuffer, cancelsAt: RawTarget? = nil,
        next: @escaping (ClientHello, Bool, consuming ByteBuffer) -> Void
    ) {
        entrances.read(.hello(TLSOpening(answersPostgres: true)), from: stream, within: unsorted.headerTime, input: input) {
            [self] outcome, input in
            if case .cancel(let length) = outcome { return passCancel(stream, arrival, cancelsAt, length, input: input) }
            guard case .hello(let hello, let isPostgres) = outcome else { return failed(stream, arrival, outcome, hasSent: !input.isEmpty) }
            next(hello, isPostgres, input)
        }
    }

    private func passCancel(_ stream: Stream, _ arrival: Arrival, _ target: RawTarget?, _ length: Int, input: consuming ByteBuffer) {
        let packet = Array([UInt8](copying: input.span).prefix(length))
        guard var target else { return port.cancels.route(packet, from: stream, arrival) }
        target.isCancel = true
        RawConnection(port, arrival, target, channel: stream, early: packet.span).start()
    }

    private func answerWithRedirect(_ stream: Stream, _ arrival: Arrival, input: consuming ByteBuffer) {
        let parser = HeadParser(kind: .request, limits: Self.redirectLimits)
        entrances.read(.head(parser), from: stream, within: unsorted.headerTime, input: input) { [self] outcome, input in
            var location: [UInt8]?
            var challenge: HTTPChallenge?
            switch outcome {
            case .head(let head):
                location = redirect.location(head, input.span)
                challenge = HTTPChallenge(head, input.span, port)
            case .badHead: break
            case .hello, .cancel, .badHello, .timedOut, .ended: return failed(stream, arrival, outcome, hasSent: !input.isEmpty)
            }
            var response = ByteBuffer()
            if let challenge {
                challenge.write(into: &response)
            } else {
                HTTPSRedirect.write(location, now: Int64(SystemClock.unixSeconds), into: &response)
                port.telemetry.count(location == nil ? PortCounter.invalid : .redirected)
            }
            stream.write(response.span)
            stream.close()
            port.connections.notServed(.proxy)
        }
    }

    // MARK: Refusals

    private func failed(_ stream: Stream, _ arrival: Arrival, _ outcome: OpeningReader.Outcome, hasSent: Bool) {
        switch outcome {
        case .badHello(let error):
            turnAway(stream, arrival, .invalid, error.reason, hasSent: hasSent, alert: error == .notTLS ? [] : ClientHello.decodeError)
        case .timedOut: turnAway(stream, arrival, .timedOut, "no TLS ClientHello or request head in time", hasSent: hasSent)
        case .hello, .cancel, .head, .badHead, .ended: port.connections.notServed(.proxy)
        }
    }

    private func refuseName(_ stream: Stream, _ arrival: Arrival, _ hello: ClientHello) {
        turnAway(
            stream, arrival, .unknown, "no TLS endpoint has this name", hasSent: true, alert: ClientHello.unrecognizedName,
            name: hello.serverName)
    }

    /// `hasSent`: whether the client has begun a handshake or a request.
    private func turnAway(
        _ stream: Stream, _ arrival: Arrival, _ counter: PortCounter, _ reason: StaticString, hasSent: Bool = false, alert: [UInt8] = [],
        name: String? = nil
    ) {
        port.telemetry.count(counter)
        port.telemetry.log.log(port.telemetry.entranceLevel(hasSent: hasSent), .proxy, "connection not routed") {
            $0.field("reason", reason)
            if let name { $0.field("server_name", name) }
            if let local = stream.local { $0.field("addr", local.description) }
            if let address = arrival.peer.ip { $0.field("client_addr", address) }
        }
        stream.write(alert.span)
        if alert.isEmpty { stream.abort() } else { stream.close() }
        port.connections.notServed(.proxy)
    }
}
