// `piko forward udp`: a local UDP port whose datagrams come out at an endpoint's UDP service. To the server, each lane is one TCP client.

import PikoBase
import PikoConfig
import PikoDatagrams
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoTunnels

/// One local socket and the endpoint that it leads to.
final class UDPForwarder: DatagramPortOwner {
    let port: DatagramPort
    private let endpoint: String
    private let context: ProgramContext
    private let connector: ServerConnector
    private let transport: TransportChoice
    private var warning = WarningLimit()

    init(
        _ socket: consuming OwnedDescriptor, endpoint: String, _ context: ProgramContext, _ connector: ServerConnector,
        transport: TransportChoice
    ) throws(SystemError) {
        (self.endpoint, self.context, self.connector, self.transport) = (endpoint, context, connector, transport)
        port = try DatagramPort(context.datagrams, socket: socket)
        // All clients usually have this machine's address.
        port.limits.perAddressMax = .max
        port.owner = self
        port.reset(keys: FlowKeys(Random.bytes(FlowKeys.byteCount)))
    }

    func refusal(of client: DatagramPath) -> UDPCounter? { nil }

    func openStream(for client: DatagramPath, done: @escaping (Channel?, [UInt8]) -> Void) {
        _ = connector.connect(ConnectTarget(endpoint: endpoint, transport: transport)) { [self] result in
            switch result {
            case .success(let connection):
                switch connection.upgraded.carrier {
                case .webSocket(let channel): done(channel, [])
                case .raw(let channel, let leftover): done(channel, leftover)
                }
            case .failure(let error):
                report(error.description, hint: UpgradeHints.hint(.proxy, status: error.status, message: error.description))
                done(nil, [])
            }
        }
    }

    func streamWasNotGreeted() { report("no UDP agent answered", hint: "serve the endpoint with piko udp or piko agent udp") }

    func flowEnded(_ flow: Flow) {}

    private func report(_ problem: String, hint: String?) {
        guard warning.isDue(context.loop.now) else { return }
        context.logger.error(.forwarder, "connect failed") {
            $0.field("endpoint-id", endpoint)
            $0.field("addr", connector.target)
            $0.field("err", problem)
            if let hint { $0.field("hint", hint) }
        }
    }
}
