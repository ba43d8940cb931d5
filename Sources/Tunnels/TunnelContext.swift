// What all tunnels and connections on one event loop share, in the agent and in the Swift library.

package import PikoBase
package import PikoConfig
package import PikoCrypto
package import PikoReactor
package import PikoTelemetry
package import PikoTransport

/// An event loop with its log, resolver and TLS engine.
package final class TunnelContext {
    package let loop: Loop
    package let logger: Logger
    package let resolver: Resolver
    package let secure: TLSEngine
    let idleData = IdleBudget()
    package let memory: SessionMemory
    /// For the sessions of connectors that are made from now on.
    package weak var keeper: (any SessionKeeper)?
    /// See `ServerConnector.explain`.
    package var explain: ((_ refusal: String, _ token: String) -> String)?

    package init(loop: Loop, logger: Logger, memory plan: MemoryPlan = MemoryPlan()) {
        self.loop = loop
        self.logger = logger
        resolver = Resolver(loop)
        secure = TLSEngine(loop)
        memory = SessionMemory(plan, loop: loop, logger: logger)
        idleData.connectionsLeft = plan.dataConnectionsMax
    }

    /// Makes the connections that carry visitors' traffic to a service.
    package func dialer(to service: ServiceAddress) -> Dialer {
        let dialer = Dialer(loop: loop, resolver: resolver, to: service)
        dialer.memory = memory.plan
        return dialer
    }

    /// TLS towards the host, or nil without a TLS context. A configured `server_name` replaces the host.
    package func target(_ context: TLSContext?, host: String) -> TLSTarget? {
        context.map { TLSTarget(engine: secure, context: $0, name: $0.serverName(for: host)) }
    }

    /// One connector for each configured server, in order.
    package func connectors(_ connect: AgentConfig.Connect, _ credentials: AgentCredentials) -> [ServerConnector] {
        zip(connect.servers, credentials.routes).map { url, route in
            let connector: ServerConnector = ServerConnector(
                loop: loop, resolver: resolver, url: url, timeout: connect.timeout, token: connect.token, route: route,
                tls: target(url.isSecure ? credentials.server : nil, host: url.host))
            connector.keepAlive = connect.keepAlive
            connector.keeper = keeper
            connector.explain = explain
            connector.congestionControl = connect.congestionControl
            logObstacles(of: connector)
            connector.congestionControlFailed = { [logger, unowned connector] error in
                logger.error(.client, "cannot apply connect.congestion_control; using the system's default") {
                    $0.field("err", error.description)
                    $0.field("hint", CongestionControl.hint(for: error, connector.congestionControl))
                }
                // Once is enough.
                connector.congestionControl = ""
            }
            return connector
        }
    }

    /// Logs when a probe finds that streams to this server need `mux`, and when packets get smaller.
    package func logObstacles(of connector: ServerConnector) {
        connector.tuning.segmentsShrank = { [logger, server = connector.target] in
            logger.info(.client, "using smaller packets, in case the path has a small MTU") { $0.field("addr", server) }
        }
        connector.foundObstacle = { [logger, server = connector.target] test, reason in
            let text: StaticString = test == .halfClose ? "using the mux transport for TCP" : "using the mux transport"
            logger.info(.client, text) {
                $0.field("addr", server)
                $0.field("reason", reason)
            }
        }
    }

    /// Whether closed connections are still sending, or waiting for their peers to close.
    package var isLingering: Bool { loop.counters.handlesLingering > 0 || secure.counters.closing > 0 || loop.isDelivering }

    /// Runs the stopped loop until closed connections have sent their queued bytes, for `limit` at most. Bytes that would be lost
    /// have until `deliveryDeadline`.
    package func sendRest(within limit: Duration, deliveryDeadline: () -> Instant?) {
        let deadline: Instant = SystemClock.now + limit
        while isLingering, SystemClock.now < deadline {
            loop.runTurn(until: min(deadline, SystemClock.now + .milliseconds(10)))
        }
        while let end = deliveryDeadline(), SystemClock.now < end, loop.isDelivering {
            loop.runTurn(until: min(end, SystemClock.now + .milliseconds(100)))
        }
    }
}

extension BackendChoice {
    /// The backend that a configuration names.
    package init(_ backend: IOBackend) {
        switch backend {
        case .auto: self = .auto
        case .ioUring: self = .ioUring
        case .epoll: self = .epoll
        }
    }
}
