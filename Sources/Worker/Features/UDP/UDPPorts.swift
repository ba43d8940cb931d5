// The UDP sockets that the supervisor has lent to this worker.

import PikoBase
import PikoControl
import PikoDatagrams
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// A worker's part in UDP.
final class UDPPorts {
    private let proxy: ProxyPort
    private let tunnels: TunnelTable
    private let supervisor: SupervisorLink
    private let key: [UInt8]
    private var ports: [String: UDPPort] = [:]
    private lazy var context = DatagramContext(proxy.context.loop, counters: proxy.telemetry.counters, flowsMax: Self.flowsMax)
    private lazy var sweeper = CallbackTimer(proxy.context.loop) { [unowned self] in cutPassingStreams() }

    private static let flowsMax = 131_072
    private static let savedBytesMax = 16_777_216

    /// `key`: the node's secret.
    init(_ proxy: ProxyPort, tunnels: TunnelTable, supervisor: SupervisorLink, key: [UInt8]) {
        (self.proxy, self.tunnels, self.supervisor, self.key) = (proxy, tunnels, supervisor, key)
    }

    func receive(_ loan: PortLoan, _ descriptors: inout DescriptorList) {
        let saved = ports.removeValue(forKey: loan.address)?.socket.handOver() ?? []
        if loan.step == .lend, borrow(loan.address, &descriptors) { return }
        if !saved.isEmpty, let file = descriptors.take(.file) { InheritedOutput.write(descriptor: file.raw, bytes: saved.span) }
        supervisor.send(FeatureRequest.portLoan(PortLoan(.returned, loan.address)))
    }

    /// Returns false if the worker is out of descriptors.
    private func borrow(_ address: String, _ descriptors: inout DescriptorList) -> Bool {
        guard let descriptor = descriptors.take(.datagramSocket), let local = SocketAddress.name(of: descriptor.raw),
            let socket = try? DatagramPort(context, socket: descriptor)
        else { return false }
        let port = UDPPort(socket, at: local, proxy, key: key)
        ports[address] = port
        var saved = ByteBuffer()
        if let file = descriptors.take(.file) { try? MemoryFile.read(file.raw, bytesMax: Self.savedBytesMax, into: &saved) }
        socket.takeOver(saved.span)
        port.endForbiddenFlows()
        return true
    }

    func configurationChanged() { for port in ports.values { port.configure() } }
    func claimsChanged() { for port in ports.values { port.followEndpoint() } }

    /// The worker retires or drains.
    func leave() { sweeper.schedule(after: .milliseconds(200)) }

    /// A lane never ends by itself, and would keep this worker for ever. Its port opens another stream at once.
    private func cutPassingStreams() {
        defer { sweeper.schedule(after: .seconds(1)) }
        // An agent whose session is still here replaces its streams itself when it leaves, without loss.
        let held = Set(tunnels.open.lazy.filter { $0.offer?.offer.kind == .udp }.map(\.endpoint.name))
        for client in proxy.connections.clients where client.request.target.tcp != nil {
            guard let name = client.request.target.endpoint?.name, proxy.claimTable.kind(of: name) == .udp else { continue }
            if !held.contains(name) { _ = client.revoke(HTTPError(status: 503, reason: "draining", cause: .draining)) }
        }
    }
}
