// `piko forward`: all local ports of a configuration. It ends at the first signal, and resets its open connections.

internal import PikoBase
internal import PikoConfig
internal import PikoDatagrams
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTunnels

/// A running `forward`.
final class ForwardProgram {
    private let context: ProgramContext
    private var forwarders: [Forwarder] = []
    private var udpForwarders: [UDPForwarder] = []
    private let connector: ServerConnector

    init(_ config: ForwardConfig, environment: ProxyEnvironment) throws(ProgramError) {
        context = try ProgramContext(backend: config.ioBackend, log: config.log)
        let credentials: AgentCredentials
        do {
            credentials = try AgentCredentials(reading: config, environment: environment)
        } catch {
            throw ProgramError("\(error)")
        }
        context.announce(credentials.routes)
        connector = ServerConnector(
            loop: context.loop, resolver: context.resolver, url: config.connect.url, timeout: config.connect.timeout,
            token: config.connect.token, route: credentials.routes[0],
            tls: context.target(credentials.server, host: config.connect.url.host))
        connector.explain = { Invite.explainToClient($0, token: $1, tenant: config.connect.token.tenantID) }
        var sockets = BoundSockets(loop: context.loop, resolver: context.resolver, owner: "piko")
        // Before "listening" is logged, because a script may answer that with a signal.
        try context.watchSignals { [unowned self] _ in self.stop() }
        for port in config.ports {
            let context = context
            var opened: [LocalEnd] = []
            sockets.isUDP = port.protocol == .udp
            try sockets.open(port.address.bindAddress) { (descriptor, address) throws(SystemError) in
                opened.append(address)
                if port.protocol == .udp {
                    return udpForwarders.append(
                        try UDPForwarder(descriptor, endpoint: port.endpointID, context, connector, transport: config.connect.transport))
                }
                forwarders.append(
                    try Forwarder(
                        descriptor, address: address, endpoint: port.endpointID, loop: context.loop, connector: connector,
                        logger: context.logger, transport: config.connect.transport))
            }
            for address in opened {
                context.logger.info(.forwarder, "listening") {
                    $0.field("endpoint-id", port.endpointID)
                    $0.field("addr", address.description)
                }
            }
        }
        connector.wantsEarlyData = config.connect.earlyData
        context.tunnels.logObstacles(of: connector)
        if let port = config.ports.first {
            connector.checkPath(for: ConnectTarget(endpoint: port.endpointID, transport: config.connect.transport))
        }
        if let stdio = config.stdioEndpoint { try forwardStdio(to: stdio, config.connect.transport) } else { connector.keepReady() }
    }

    private func forwardStdio(to endpoint: String, _ transport: TransportChoice) throws(ProgramError) {
        let forwarder = Forwarder(endpoint: endpoint, loop: context.loop, connector: connector, logger: context.logger, transport: transport)
        forwarders = [forwarder]
        do throws(SystemError) {
            _ = try StdioForward(forwarder, context)
        } catch {
            throw ProgramError("piko: cannot use standard input and output: \(error)")
        }
    }

    /// Runs until a signal; the exit status.
    func run() -> Int32 { context.run() }

    private func stop() {
        for forwarder in forwarders { forwarder.close() }
        for forwarder in udpForwarders { forwarder.port.close() }
        connector.close()
        context.logger.info(.main, "stopped")
        context.end(0, lingerMax: .seconds(2))
    }
}
