// A request that agents of this worker serve: over a data connection, or over a stream of a session.

import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTransport
import PikoWire

extension ProxyConnection {
    func serveHere(_ endpoint: Endpoint) {
        hasServed = true
        // The sibling's help is not needed any more.
        if !relays.isEmpty { closeRelays() }
        if request.isTCP {
            serveTCP(endpoint)
            return
        }
        // What a sibling relays goes through the session: so the agent learns that data connections are short. After a failure the way that
        // depends on nothing old comes first.
        let prefersData = summary.attempts == 0 && !isRelayed
        if let agent = request.agent, serve(endpoint, by: agent, prefersData) { return }
        let isRepeatable = head.method.isIdempotent
        let choosesData = prefersData && endpoint.choosesData(workers: port.routes.workerCount)
        if choosesData, serveOverData(endpoint, isRepeatable: isRepeatable) { return }
        if serveOverSession(endpoint, of: prefersData && !choosesData ? endpoint.plainTunnels : endpoint.tunnels) { return }
        if serveOverData(endpoint, isRepeatable: true) || serveOverSession(endpoint, of: endpoint.tunnels) { return }
        noStream(endpoint)
    }

    /// Lets that agent serve the request; false when it takes no stream.
    private func serve(_ endpoint: Endpoint, by agent: ChosenAgent, _ prefersData: Bool) -> Bool {
        let number = agent.place.agent
        if prefersData, serveOverData(endpoint, isRepeatable: head.method.isIdempotent, of: number) { return true }
        let tunnels = endpoint.tunnels.filter { $0.place == agent.place }
        return serveOverSession(endpoint, of: tunnels) || serveOverData(endpoint, isRepeatable: true, of: number)
    }

    /// Serves the request over a stream of one of the sessions, each in turn; false when none is to be had.
    private func serveOverSession(_ endpoint: Endpoint, of tunnels: [Tunnel]) -> Bool {
        // A stream that was idle may be one that the agent or the service has just given up. Only a request that may be sent
        // again is put on one (RFC 9112 section 9.3.1).
        let fresh = !head.method.isIdempotent || summary.attempts > 0
        let first = endpoint.nextTurn()
        for step in tunnels.indices {
            let tunnel = tunnels[(first &+ step) % tunnels.count]
            guard let upstream = tunnel.upstream(fresh: fresh, for: clientAddress) else { continue }
            if tunnel.agent != nil { port.telemetry.dataShortage() }
            request.way = .session(tunnel.id)
            serve(endpoint, over: upstream, tunnel.place)
            return true
        }
        return false
    }

    /// Serves the request over a data connection; false when none is to be had.
    private func serveOverData(_ endpoint: Endpoint, isRepeatable: Bool, of agent: UInt64? = nil) -> Bool {
        guard let pool = endpoint.data, let connection = pool.take(isRepeatable: isRepeatable, of: agent) else { return false }
        connection.open(for: clientAddress.bytes.span)
        request.way = .data(pool.id)
        serve(endpoint, over: connection, port.agents.place(of: DataUpstream.number(of: connection.agent), endpoint))
        return true
    }

    func serve(_ endpoint: Endpoint, over upstream: HTTPUpstream, _ agent: AgentPlace?) {
        port.telemetry.upstreamRequest()
        beginService(by: agent)
        let mayBeDeclined = mayBeDeclined(endpoint, agent)
        proceed(with: upstream, as: request.isFromNode ? .serviceAfterNode : .service, mayBeDeclined: mayBeDeclined)
        if isRelayed, let sibling { port.data.giveSpare(of: endpoint, to: sibling) }
    }

    /// Whether the agent says when its service got nothing, and somebody else could get the request then.
    private func mayBeDeclined(_ endpoint: Endpoint, _ agent: AgentPlace?) -> Bool {
        // Asking costs a round trip to the agent. Outside a cluster, a sibling knows the same agents as this worker.
        let senderMayKnowOthers: Bool = request.hopIsSpent || isRelayed && !port.nodes.isEmpty
        guard port.agents.agents(of: endpoint).count > 1 || !endpoint.remote.isEmpty || senderMayKnowOthers else { return false }
        guard let traits = agent.flatMap(port.agents.load)?.traits else { return false }
        // A TCP listener would never ask for a body that is held back.
        return traits.contains(.saysUnreached) && (request.isTCP || !traits.contains(.tcp))
    }

    /// No tunnel opened a stream. An agent that has not yet accepted as many as may wait for that will: so does the request.
    private func noStream(_ endpoint: Endpoint) {
        // A raw stream needs a connection that was never used: those that serve requests do not become one.
        advance(.noStream(mayOpen: endpoint.tunnels.contains(where: \.isFull) || !request.isTCP && (endpoint.data?.reusableCount ?? 0) > 0))
    }

    // MARK: TCP

    private func serveTCP(_ endpoint: Endpoint) {
        if let agent = request.agent, serveTCP(endpoint, by: agent) { return }
        if endpoint.choosesData(workers: port.routes.workerCount), serveTCPOverData(endpoint) { return }
        if serveTCPOverSession(endpoint, of: endpoint.tunnels) { return }
        noStream(endpoint)
    }

    private func serveTCP(_ endpoint: Endpoint, by agent: ChosenAgent) -> Bool {
        serveTCPOverData(endpoint, of: agent.place.agent)
            || serveTCPOverSession(endpoint, of: endpoint.tunnels.filter { $0.place == agent.place })
    }

    private func serveTCPOverData(_ endpoint: Endpoint, of agent: UInt64? = nil) -> Bool {
        guard let pool = endpoint.data, let connection = pool.takeUnused(of: agent) else { return false }
        let agent = port.agents.place(of: DataUpstream.number(of: connection.agent), endpoint)
        let asks = mayBeDeclined(endpoint, agent)
        connection.open(for: clientAddress.bytes.span, asks: asks)
        request.way = .data(pool.id)
        beginService(by: agent)
        open(connection.takeChannel(), endpoint, asks: asks)
        return true
    }

    private func serveTCPOverSession(_ endpoint: Endpoint, of tunnels: [Tunnel]) -> Bool {
        let first = endpoint.nextTurn()
        for step in tunnels.indices {
            let tunnel = tunnels[(first &+ step) % tunnels.count]
            let asks = tunnel.hasPreambles && mayBeDeclined(endpoint, tunnel.place)
            guard let channel = tunnel.open(for: clientAddress, asks: asks) else { continue }
            if endpoint.isDirect { port.telemetry.dataShortage() }
            request.way = .session(tunnel.id)
            beginService(by: tunnel.place)
            open(channel, endpoint, asks: asks)
            return true
        }
        return false
    }

    /// Joins the client to the stream: when its agent has reached the service, if it `asks` for that.
    private func open(_ service: Channel, _ endpoint: Endpoint, asks: Bool) {
        guard asks else { return relayTCP(to: service) }
        request.opening = StreamOpening(service) { [unowned self] outcome in
            request.opening = nil
            switch consume outcome {
            case .reached(let early):
                if let agent = request.servedBy { port.agents.answered(agent, endpoint) }
                relayTCP(to: service, early: early)
            case .refused: unreached(endpoint, 502)
            case .lost:
                giveUpAgent()
                advance(.broke)
            }
        }
        limitRouting()
    }

    /// Agrees to the upgrade and joins the client to the stream. `early`: what the service has said already.
    private func relayTCP(to service: Channel, early first: consuming ByteBuffer = ByteBuffer()) {
        port.telemetry.upstreamRequest()
        let isRaw = request.isRaw
        let answer = acceptance
        var summary = self.summary
        summary.status = 101
        if !isRelayed {
            if request.isFromNode { port.telemetry.nodeRequest(status: 101) }
            port.telemetry.requestFinished(head, summary, countedEndpoint)
        }
        let log = port.telemetry.accessLog
        // It is written at the connection's end, when the head is gone.
        var entry = log.isEnabled && !isRelayed ? accessEntry(summary) : nil
        let requestID = entry == nil ? [] : requestIDText
        var leftover = ByteBuffer()
        let hasEnded = clientHasEnded
        let client = takeOver(leftover: &leftover)
        client.write(answer.span)
        let early = isRaw ? leftover.count : 0
        if isRaw { service.write(leftover.span) }
        let left =
            isRaw
            ? client : WebSocketChannel(context.loop, over: client, role: .server, leftover: leftover, hasEnded: hasEnded)
        let said = UInt64(first.count)
        left.write(first.span)
        port.connections.relayOpened()
        let relay = Relay(left, service, pace: pace) { [self] outcome in
            var outcome = outcome
            outcome.rightBytes += said
            if !isRelayed {
                port.telemetry.streamEnded(
                    countedEndpoint, received: outcome.leftBytes + UInt64(early), sent: outcome.rightBytes, counted: request.counted)
                request.counted = .all
            }
            entry?.end(outcome, early: early, duration: context.loop.now - summary.started)
            if let entry { log.connection(entry, requestID: requestID) }
            endService()
            giveBackDrawn()
            port.connections.relayClosed()
            self.relay = nil
            port.connections.untrack(self)
        }
        self.relay = relay
        relay.start()
        if isRaw, hasEnded { relay.channelEnded(client) }
    }

    /// The field that permits early data, or nothing. The client's worker decides, and passes the field to the worker that writes the 101.
    var earlyDataField: [UInt8] {
        guard request.isRaw else { return [] }
        let wait: Duration = context.settings.headTimeout
        let isPermitted: Bool = withHeadBytes { bytes in
            if comesFromOurs { return Direct.names(head, bytes, .xPikoTransport, Direct.earlyData) }
            // Some HTTP proxies drop bytes that precede the 101. Most proxies remove the option or add a forwarding header.
            return Direct.names(head, bytes, .connection, Direct.earlyDataOption) && !head.contains(.xForwardedFor)
                && !head.contains(.forwarded) && (wait == .zero || wait >= Direct.earlyDataWait)
        }
        return isPermitted ? Array("x-piko-transport: \(Direct.earlyData)\r\n".utf8) : []
    }

    /// The 101 for a client that asked for a TCP connection.
    private var acceptance: [UInt8] {
        var answer = ByteBuffer()
        withHeadBytes { bytes in
            if request.isRaw {
                RawUpgrade.writeAcceptance(Direct.rawProtocol, into: &answer)
            } else {
                WebSocketUpgrade.writeAcceptance(head, bytes, into: &answer)
            }
        }
        let permission: [UInt8] = earlyDataField
        answer.append(permission.span)
        answer.append("\r\n")
        return [UInt8](copying: answer.span)
    }
}
