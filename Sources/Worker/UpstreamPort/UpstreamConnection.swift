// An agent on the upstream port, until it is a tunnel. Two things come here: sessions (WebSocket), which are registered with the
// supervisor and only when they are routable through every worker get their 101; and data connections beside a session,
// which prove themselves by a credential and wait for a stream at once.

import PikoAuthentication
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

/// One connection of the upstream port.
final class UpstreamConnection: HTTPConnection, TrackedConnection {
    private let port: UpstreamPort
    private(set) var tunnel: Tunnel?
    let listener = ListenerKind.upstream
    var trackedIndex = -1
    let isRelayed = false
    /// How many other tunnels served the endpoint when this one registered.
    var otherTunnels: UInt64 = 0
    /// The answer of `StrandedAgents`, while the request is judged again.
    private var isStranded: Bool?
    /// Likewise for a foreign data connection: whether its endpoint has several tunnels.
    private var hasSeveralTunnels: Bool?

    private let peer: PeerAddress

    init(_ port: UpstreamPort, _ arrival: Arrival, channel: Channel, input: consuming ByteBuffer) {
        self.port = port
        peer = arrival.peer
        super.init(port.context, channel: channel, clientHost: arrival.peer.hostText, input: input)
        isSecure = channel is TLSChannel
        (channel as? TLSChannel)?.offerZeroCopy()
    }

    private var offersZeroCopy: Bool { withHeadBytes { ZeroCopyOffer.isMade(head, $0, on: channel) } }

    override func movedAway(descriptor: consuming OwnedDescriptor, input: Span<UInt8>) {
        port.connections.moveOn(self, descriptor, peer: peer, input: input)
    }

    override func requestArrived() {
        if PathProbeAnswer.takes(self, self, port.connections, port.telemetry) { return }
        do throws(HTTPError) {
            try withHeadBytes { bytes throws(HTTPError) in try port.connections.entrances.roles.checkAgent(head, bytes, isSecure: isSecure) }
            if try withHeadBytes({ bytes throws(HTTPError) in try port.tokenStatus?.answers(agent: self, bytes, from: peer.ip) }) == true { return }
            if let message = withHeadBytes({ bytes in port.connections.entrances.roles.refusalOfClientPath(head, bytes) }) {
                return refuse(status: 421, message, fields: "x-piko-cause: misdirected\r\n")
            }
            if port.fleet.answers(self, from: peer) { return }
            let path = try withHeadBytes { bytes throws(HTTPError) in try ReservedPath.upstream(bytes.extracting(head.path(in: bytes))) }
            switch path {
            case .session(let endpoint):
                do throws(HTTPError) {
                    try beginSession(endpoint)
                } catch {
                    let isExpected = error.status == 426 || error.cause == .tokenMissing
                    if !isExpected || !isLoginCheck { rejected(error, endpoint) }
                    throw error
                }
            case .data(let endpoint): try acceptData(endpoint)
            }
        } catch {
            respondError(error)
        }
    }

    /// `piko login` tests its token with a request that can't be upgraded. The 426 is then no failure.
    /// Nor is a missing token: `piko users invite --ssh-key` logs in without one, to see whether it reaches the server.
    private var isLoginCheck: Bool {
        withHeadBytes { bytes in head.firstValue(of: .userAgent).map { equalsIgnoringCase(bytes, $0, "piko-login") } ?? false }
    }

    /// Counts and logs that the agent can't serve the endpoint.
    private func rejected(_ error: HTTPError, _ endpoint: String) {
        let tenant = withHeadBytes { bytes in head.firstValue(of: .xPikoTenant).flatMap { ReservedPath.text(bytes.extracting($0)) } ?? "" }
        port.telemetry.agentRejected(
            error.cause ?? .invalidRequest, endpoint: endpoint, tenant: tenant, address: origin.address, status: error.status)
    }

    /// An upgrade of the supervisor may lose a question. The agent tries again after the 504.
    private func limitQuestion() { limitRouting(until: context.loop.now + .seconds(2)) }

    // MARK: Sessions

    private func askWhetherStranded(_ endpoint: String) {
        limitQuestion()
        let attempt = DrainRefusals.Attempt(endpoint: endpoint, listener: offeredTraits.listener, isRedundant: avoidedNodes != nil)
        port.tunnels.stranded.ask(about: endpoint, attempt: origin.isOurs ? attempt : nil) { [weak self, started = summary.started] answer in
            guard let self, isRouting, tunnel == nil, summary.started == started else { return }
            limitRouting(until: .never)
            self.isStranded = answer
            requestArrived()
        }
    }

    private func beginSession(_ endpoint: String) throws(HTTPError) {
        var permission: TokenPermission?
        var tokens = port.authentications.upstream
        var tenant: Tenant?
        var name = endpoint
        let isStranded = self.isStranded.take()
        let isDirect = try withHeadBytes { bytes throws(HTTPError) in
            tenant = try port.authentications.tenants.ofAgent(head, bytes, portHasKeys: tokens.isEnabled)
            if let tenant {
                tokens = tenant.upstream
                name = try Self.name(endpoint, ofTenant: tenant.id)
            }
            tokens = port.authentications.devices.keys(for: head.credential("Bearer", in: bytes), beside: tokens)
            permission = try authorise(endpoint, tokens, bytes)
            if let tenant, !tenant.access.admits(peer.ip) { throw TenantTable.notAllowed }
            if tenant?.isSuspended == true { throw TenantTable.suspended(status: 503) }
            // An HTTP proxy cuts quiet connections, and a data connection can't carry pings.
            return port.data.limits.isEnabled && Direct.names(head, bytes, .xPikoTransport, Direct.transport)
                && HeadDigest.check(head, bytes) != .rewritten
        }
        let quotas = (permission?.quotas ?? []) + (tenant?.tunnelQuotas ?? [])
        if let problem = withHeadBytes({ WebSocketUpgrade.problem(head, $0) }) {
            if isLoginCheck {
                responseEdits.fields += TunnelPreview.fields(for: self, endpoint: name, isDirect: isDirect && !quotas.limitStreams, port)
            }
            throw problem
        }
        if !port.admission.admitsTunnels, isStranded != true {
            if isStranded == nil, !port.admission.isDraining { return askWhetherStranded(name) }
            throw HTTPError(status: 503, reason: "draining", cause: .draining)
        }
        if avoidedNodes?.contains(port.credentials.nodeTag) == true {
            return respondError(HTTPError(status: 503, reason: "the listener has a tunnel here already; connect.redundancy needs another node"))
        }
        let hasPreambles = withHeadBytes { bytes in Direct.names(head, bytes, .xPikoTransport, Direct.preambles) }
        var terms = TunnelTerms(
            agent: isDirect && !quotas.limitStreams ? Random.bytes(DirectCredential.agentBytes) : nil, hasPreambles: hasPreambles,
            expiry: tokens.endsTunnels ? permission?.expiry : nil,
            traits: offeredTraits, quotas: quotas, token: permission?.identity ?? TokenIdentity(), origin: origin)
        do throws(ClaimRefusal) {
            terms.offer = try withHeadBytes { bytes throws(ClaimRefusal) in try OfferHeader.read(head, bytes, token: permission) }
            if let offer = terms.offer?.offer, offer.hasClaims, !port.tunnels.takesClaims { throw ClaimRefusal(.upgrading) }
        } catch {
            return refuseClaim(of: endpoint, status: error.status, error.message)
        }
        if terms.offer?.offer.visitors != nil { terms.traits.insert(.checksVisitors) }
        if port.tunnels.refusesShed(terms.traits.listener, of: name) {
            return respondError(HTTPError(status: 503, reason: "this node is rebalancing its agents; try another node"))
        }
        tunnel = port.tunnels.register(self, endpoint: name, terms)
    }

    private func authorise(_ endpoint: String, _ tokens: PortAuthentication, _ bytes: Span<UInt8>) throws(HTTPError) -> TokenPermission? {
        do throws(AuthenticationError) {
            return try tokens.permission(head, bytes, toUse: Array(endpoint.utf8), port.authentications)
        } catch {
            if error == .suspended || error == .invalid(.revoked) { reportLockout(error.cause) }
            throw tokens.refusal(error, port.authentications)
        }
    }

    /// Adds `x-piko-cause` to the next response, although the causes of tokens are otherwise hidden. Only an agent whose token has a
    /// valid signature can be locked out, so strangers learn nothing.
    func reportLockout(_ cause: FailureCause) {
        responseEdits.fields += "x-piko-cause: \(cause.name)\r\n".utf8
    }

    /// The supervisor refused a host or port.
    func claimRefused(status: Int, _ message: String) {
        guard let endpoint = tunnel.take()?.endpoint else { return }
        refuseClaim(of: endpoint.ownName, status: status, message)
    }

    private func refuseClaim(of endpoint: String, status: Int, _ message: String) {
        rejected(HTTPError(status: status, reason: "claim refused", cause: .claimRefused), endpoint)
        refuse(status: status, message)
    }

    private func refuse(status: Int, _ message: String, fields: StaticString = "") {
        guard isRouting else { return }
        var body = ByteBuffer()
        ErrorBody.write(message, into: &body)
        respond(status: status, contentType: "application/json", fields: fields, body: body.span)
    }

    /// What the agent says of itself and its service.
    private var offeredTraits: AgentTraits {
        withHeadBytes { bytes in
            var traits: AgentTraits = []
            if Direct.names(head, bytes, .xPikoTransport, Direct.unreached) { traits.insert(.saysUnreached) }
            if Direct.names(head, bytes, .xPikoTransport, Direct.unhealthy) { traits.insert(.unhealthy) }
            if Direct.names(head, bytes, .xPikoTransport, GRPC.offer) { traits.insert(.carriesGRPC) }
            if Direct.names(head, bytes, .xPikoTransport, Direct.preambles) { traits.insert(.tcp) }
            for field in head.fields where traits.listener == 0 && equalsIgnoringCase(bytes, field.name, "x-piko-listener") {
                traits.formUnion(.listener(bytes.extracting(field.value)))
            }
            return traits
        }
    }

    /// The nodes at which the listener has its other tunnels; nil if it does not ask for different nodes.
    private var avoidedNodes: [UInt64]? {
        withHeadBytes { bytes in
            guard let value = head.value(named: "x-piko-avoid", in: bytes) else { return nil }
            return String(decoding: value, as: UTF8.self).split(separator: ",").compactMap { UInt64($0) }
        }
    }

    /// Who the agent is, as far as it is known.
    private var origin: TunnelOrigin {
        var origin = TunnelOrigin()
        origin.address = SocketAddress(encoded: peer.bytes.span)?.description ?? ""
        origin.program = withHeadBytes { bytes in
            guard let field = head.firstValue(of: .userAgent) else { return "" }
            let value = bytes.extracting(field)
            // What can't be shown as it is, is not shown.
            for index in value.indices where value[index] < 0x20 || value[index] > 0x7e { return "" }
            return ReservedPath.text(value.extracting(first: TunnelOrigin.textBytesMax)) ?? ""
        }
        return origin
    }

    /// The endpoint's whole name.
    private static func name(_ endpoint: String, ofTenant tenant: String) throws(HTTPError) -> String {
        guard !tenant.isEmpty else { return endpoint }
        let name = tenant + "/" + endpoint
        guard name.utf8.count <= EndpointName.bytesMax else { throw HTTPError(status: 400, reason: "invalid endpoint id") }
        return name
    }

    /// The supervisor took the tunnel into its table.
    func registered() {
        guard isRouting, let tunnel else { return }
        var answer = ByteBuffer()
        withHeadBytes { bytes in WebSocketUpgrade.writeAcceptance(head, bytes, into: &answer) }
        // Agents whose clocks are wrong can find out.
        answer.append("Date: ")
        HTTPDate.write(Int64(SystemClock.unixSeconds), into: &answer)
        answer.append("\r\n")
        let heedsHealth = withHeadBytes { bytes in Direct.names(head, bytes, .xPikoTransport, Direct.health) }
        let path = withHeadBytes { bytes in HeadDigest.check(head, bytes) }
        let isZeroCopy = tunnel.agent != nil && offersZeroCopy
        let elements: [(Bool, StaticString)] = [
            (tunnel.agent != nil, Direct.transport), (tunnel.hasPreambles, Direct.preambles), (heedsHealth, Direct.health),
            (path == .intact, Direct.probes), (path == .rewritten, Direct.rewritten), (isZeroCopy, Direct.zeroCopy),
            (isZeroCopy && ZeroCopy.hasAddressList(tunnel.endpoint, port.authentications), Direct.addressList),
            (path == .intact, Direct.echoes), (tunnel.agent != nil && tunnel.traits.isHTTPListener, Direct.shortcut),
        ]
        let granted = elements.filter(\.0).map { "\($0.1)" }
        if !granted.isEmpty { answer.append("x-piko-transport: \(granted.joined(separator: ", "))\r\n") }
        if let url = port.publicURL(of: tunnel.endpoint) { answer.append("x-piko-public-url: \(url)\r\n") }
        if tunnel.origin.isOurs, port.connections.entrances.tls.isAutomatic(.proxy) { answer.append(AddressReport(tunnel, port).header) }
        if tunnel.origin.isOurs, TunnelExposure(tunnel.endpoint, offer: tunnel.offer?.offer, port.connections)?.needsToken == true {
            answer.append("x-piko-needs-token: 1\r\n")
        }
        if avoidedNodes != nil { answer.append("x-piko-node-tag: \(port.credentials.nodeTag)\r\n") }
        if otherTunnels > 0, tunnel.origin.isOurs { answer.append("x-piko-other-tunnels: \(otherTunnels)\r\n") }
        if let offer = tunnel.offer { answer.append(OfferHeader.answer(offer.offer, for: tunnel.endpoint, port.authentications.visitors)) }
        if tunnel.origin.isOurs, withHeadBytes({ bytes in head.value(named: "x-piko-calls", in: bytes) != nil }) {
            answer.append("x-piko-calls: \(tunnel.secondsLeft)\r\n")
        }
        if tunnel.origin.isOurs { answer.append("\(nodeMarkField)x-piko-session-number: \(tunnel.number)\r\n") }
        if offers(Direct.visitor) { answer.append(visitorKeyField(tunnel.endpoint)) }
        if let agent = tunnel.agent { writeGrant(agent, tunnel, into: &answer) }
        answer.append("\r\n")
        let lost = lostSession(of: tunnel.endpoint)
        var leftover = ByteBuffer()
        let hasEnded = clientHasEnded
        let agent = takeOver(leftover: &leftover)
        // The session's pings find an agent that vanished, and keep the connection alive as often as the agent wants.
        let patience = tunnel.origin.isOurs ? YamuxLimits.absenceMax : .seconds(30)
        agent.setKeepAlive(idle: .seconds(900), interval: .seconds(5), count: 3, userTimeout: patience)
        agent.write(answer.span)
        port.tunnels.add(tunnel)
        tunnel.start(over: WebSocketChannel(context.loop, over: agent, role: .server, leftover: leftover, hasEnded: hasEnded))
        // `add` had no session to ask yet.
        if tunnel.origin.isOurs, !port.admission.admitsTunnels { tunnel.session?.askToLeave() }
        if let lost {
            port.data.agentLeft(tunnel.endpoint.name, lost, tellsSiblings: true)
            port.tunnels.lost(lost, of: tunnel.endpoint)
        }
        port.connections.untrack(self, isOpen: true)
    }

    private var nodeMarkField: String { "x-piko-node-mark: \(port.tunnels.streams.courier.ownNode)\r\n" }

    private func visitorKeyField(_ endpoint: Endpoint) -> String {
        "x-piko-visitor-key: \(port.authentications.visitors.agentKey(of: endpoint))\r\n"
    }

    /// The session that the agent had before and lost, if it says so. It can't say go-away for it any more, so its data connections end here.
    private func lostSession(of endpoint: Endpoint) -> [UInt8]? {
        withHeadBytes { bytes in
            guard let field = head.firstValue(of: .xPikoCredential),
                let credential = try? port.credentials.credential(bytes.extracting(field), endpoint: endpoint.ownBytes, hasSession: hasSession),
                credential.tenant == endpoint.tenant
            else { return nil }
            return credential.agent
        }
    }

    /// What a session's 101 says about data connections.
    private func writeGrant(_ agent: [UInt8], _ tunnel: Tunnel, into answer: inout ByteBuffer) {
        answer.append("x-piko-pool: ")
        DirectPoolLimits(connectionsMax: port.data.limits.connectionsMax, idleMax: port.data.limits.idleMax).write(into: &answer)
        answer.append("\r\n")
        writeCredential(agent, tunnel.endpoint, limit: tunnel.expiry, token: tunnel.token.digests, into: &answer)
    }

    private func writeCredential(
        _ agent: [UInt8], _ endpoint: Endpoint, limit: UInt64?, token: TokenDigests, into answer: inout ByteBuffer
    ) {
        answer.append("x-piko-credential: ")
        let traits = port.data.agents.lastTraits(of: DataUpstream.number(of: agent), endpoint) ?? []
        port.credentials.write(agent: agent, traits, endpoint: endpoint, limit: limit, token: token, into: &answer)
        answer.append("\r\n")
    }

    /// The supervisor did not.
    func registrationRefused(_ refusal: TunnelRefusal) {
        let endpoint = tunnel?.endpoint
        tunnel = nil
        if refusal == .tableFull { port.telemetry.tunnelRefused() }
        let error = HTTPError(status: refusal.status, reason: refusal.text, cause: .tunnelLimit)
        if let endpoint { rejected(error, endpoint.ownName) }
        guard isRouting else { return }
        respondError(error)
    }

    // MARK: Data connections

    private func acceptData(_ name: String) throws(HTTPError) {
        let endpoint: Endpoint
        let credential: DirectCredential
        let counted = hasSeveralTunnels.take()
        do throws(HTTPError) {
            (credential, endpoint) = try withHeadBytes { bytes throws(HTTPError) in try admitted(name, bytes) }
        } catch {
            port.telemetry.dataConnectionRefused()
            throw error
        }
        if !port.data.hasSession(of: credential.agent, endpoint) {
            if counted == nil, endpoint.route == nil { return askForTunnelCount(endpoint) }
            if counted ?? endpoint.hasSeveralTunnels, offers(Direct.redial) { return askToRedial() }
        }
        guard port.data.makesRoom(endpoint, isNeeded: offers(Direct.needed)) else {
            port.telemetry.dataConnectionRefused()
            throw HTTPError(status: 429, reason: "too many data connections")
        }
        var answer = ByteBuffer()
        RawUpgrade.writeAcceptance(Direct.dataProtocol, into: &answer)
        writeCredential(credential.agent, endpoint, limit: credential.limit, token: credential.token, into: &answer)
        answer.append(nodeMarkField)
        let namesVisitors = offers(Direct.visitor)
        if namesVisitors { answer.append(visitorKeyField(endpoint)) }
        let mayLeaveTLS = offersZeroCopy && (self.channel as? TLSChannel)?.facts?.agreedOnZeroCopy == true
        var elements: [String] = mayLeaveTLS ? ["\(Direct.zeroCopy)"] : []
        if endpoint.hasSession(of: credential.agent) { elements.append("\(Direct.home)") }
        if !elements.isEmpty { answer.append("x-piko-transport: \(elements.joined(separator: ", "))\r\n") }
        answer.append("\r\n")
        let purpose = DataPurpose(mayLeaveTLS: mayLeaveTLS, isShortcut: offers(Direct.shortcut))
        var leftover = ByteBuffer()
        let hasEnded = clientHasEnded
        let channel = takeOver(leftover: &leftover)
        port.connections.untrack(self, isOpen: true)
        guard leftover.isEmpty, !hasEnded else {
            // An agent has nothing to say before the first stream.
            port.telemetry.connectionClosed(.upstream)
            port.telemetry.dataConnectionRefused()
            channel.abort()
            return
        }
        channel.write(answer.span)
        port.data.adopt(
            channel, endpoint: endpoint, agent: credential.agent, isUsed: false, limit: credential.limit, token: credential.token,
            purpose: purpose, namesVisitors: namesVisitors)
    }

    private func offers(_ element: StaticString) -> Bool { withHeadBytes { bytes in Direct.names(head, bytes, .xPikoTransport, element) } }

    private func askForTunnelCount(_ endpoint: Endpoint) {
        limitQuestion()
        port.data.countTunnels(of: endpoint) { [weak self, started = summary.started] answer in
            guard let self, isRouting, summary.started == started else { return }
            limitRouting(until: .never)
            self.hasSeveralTunnels = answer
            requestArrived()
        }
    }

    /// This node would not use the connection. The agent's next one may reach the node that has its session.
    private func askToRedial() {
        var answer = ByteBuffer()
        RawUpgrade.writeAcceptance(Direct.dataProtocol, into: &answer)
        answer.append("x-piko-transport: \(Direct.redial)\r\n\r\n")
        var leftover = ByteBuffer()
        let channel = takeOver(leftover: &leftover)
        port.connections.untrack(self, isOpen: true)
        port.telemetry.connectionClosed(.upstream)
        port.telemetry.count(RelayCounter.dataRedials)
        channel.write(answer.span)
        channel.close()
    }

    /// The credential that the request has, when a data connection of the endpoint may be taken, and the endpoint: it is the credential
    /// that names the tenant.
    private func admitted(_ name: String, _ bytes: Span<UInt8>) throws(HTTPError) -> (DirectCredential, Endpoint) {
        guard port.data.limits.isEnabled else { throw HTTPError(status: 404, reason: "not found") }
        guard port.admission.admitsTunnels else { throw HTTPError(status: 503, reason: "draining") }
        guard RawUpgrade.isOffered(head, bytes, Direct.dataProtocol) else {
            throw HTTPError(status: 400, reason: "an upgrade to piko-direct/1 is required")
        }
        if let problem = RawUpgrade.problem(head, bytes) { throw problem }
        guard let field = head.firstValue(of: .xPikoCredential) else {
            throw HTTPError(status: 401, reason: "missing credential")
        }
        let credential = try port.credentials.credential(bytes.extracting(field), endpoint: Array(name.utf8), hasSession: hasSession)
        guard !port.admission.isDraining else { throw HTTPError(status: 503, reason: "draining") }
        guard !port.data.hasLeft(credential.agent) else { throw HTTPError(status: 401, reason: "the session of this credential went away") }
        guard let tenant = ReservedPath.text(credential.tenant.span), port.authentications.tenants.admits(tenant),
            port.authentications.accepts(credential.token, ofAgentOf: credential.tenant)
        else { throw HTTPError(status: 401, reason: "invalid credential") }
        if let access = port.authentications.tenants.named(tenant)?.access, !access.admits(peer.ip) { throw TenantTable.notAllowed }
        return (credential, port.routes.endpoint(named: try Self.name(name, ofTenant: tenant)))
    }

    /// Whether the credential's session serves at any worker of this node.
    private func hasSession(of credential: DirectCredential) -> Bool {
        let tenant = String(decoding: credential.tenant, as: UTF8.self)
        guard let name = try? Self.name(String(decoding: credential.endpoint, as: UTF8.self), ofTenant: tenant) else { return false }
        return port.data.hasSession(of: credential.agent, port.routes.endpoint(named: name))
    }

    override func connectionClosed() {
        if let tunnel { port.tunnels.registrationAbandoned(tunnel) }
        port.connections.untrack(self)
    }
}
