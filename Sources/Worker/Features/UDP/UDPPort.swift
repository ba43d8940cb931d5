// One UDP port at a worker: where it leads, and who may use it. Each of its lanes is routed, counted and limited like one TCP client.

import PikoBase
import PikoControl
import PikoCrypto
import PikoDatagrams
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport

/// Applies the configuration to a socket.
final class UDPPort: DatagramPortOwner {
    let socket: DatagramPort
    private let address: SocketAddress
    private let proxy: ProxyPort
    private let key: [UInt8]
    private var config: TCPPortConfig?
    private var access = AddressAccess()
    private var endpoint: ExactName?
    private var logged = (second: UInt64(0), count: 0)

    /// Lines of the access log in a second. Forged sources must not fill the disk.
    private static let linesMax = 100

    init(_ socket: DatagramPort, at address: SocketAddress, _ proxy: ProxyPort, key: [UInt8]) {
        (self.socket, self.address, self.proxy, self.key) = (socket, address, proxy, key)
        socket.owner = self
        configure()
    }

    func configure() {
        config = proxy.config.ports.first { $0.isUDP && $0.address.numbers.contains(address.port) }
        followEndpoint()
        guard let config else { return }
        let entrance = config.entrance
        access = AddressAccess(allow: AddressBlocks(checked: entrance.allow), deny: AddressBlocks(checked: entrance.deny))
        var limits = FlowLimits()
        if entrance.connectionsMax > 0 { limits.flowsMax = entrance.connectionsMax }
        if entrance.connectionsPerAddressMax > 0 { limits.perAddressMax = entrance.connectionsPerAddressMax }
        (limits.rateMax, limits.replyBytesMax) = (entrance.connectionRateMax, config.replyBytesMax)
        socket.limits = limits
        endForbiddenFlows()
    }

    /// A port that changes hands keeps nothing of its previous endpoint.
    func followEndpoint() {
        let name = config.flatMap { $0.route == .agents ? proxy.claimTable.endpoint(ofUDPPort: address.port) : $0.endpointID }
        guard name.map(ExactName.init) != endpoint else { return }
        socket.reset(keys: name.map(keys))
        endpoint = name.map(ExactName.init)
    }

    private func keys(for endpoint: String) -> FlowKeys {
        let signer = MessageAuthentication(key: key + Array(" udp".utf8))
        let texts = ["flows", "lanes"].map { Array("\($0) \(address) \(endpoint)".utf8) }
        return FlowKeys(texts.flatMap { signer.code(for: $0.span) })
    }

    private func request(to name: ExactName) -> RequestPhases {
        RequestPhases(Origin(peer: .none, moves: 0, sibling: nil), raw: proxy.routes.endpoint(named: name.text), proxy)
    }

    func endForbiddenFlows() {
        guard let endpoint else { return }
        let lists = request(to: endpoint).rawAccess(proxy).map { $0 + [access] }
        socket.endFlows { flow in lists?.allSatisfy { $0.admits(flow.path.peer) } != true }
    }

    // MARK: From the socket

    private var served: ExactName? { endpoint.flatMap { proxy.claimTable.kind(of: $0.text) == .udp ? $0 : nil } }

    func refusal(of client: DatagramPath) -> UDPCounter? {
        guard access.admits(client.peer) else { return .denied }
        guard let served else { return .noAgent }
        return request(to: served).rawAccess(proxy)?.allSatisfy { $0.admits(client.peer) } == true ? nil : .denied
    }

    func openStream(for client: DatagramPath, done: @escaping (Channel?, [UInt8]) -> Void) {
        guard let served, !proxy.admission.isDraining else { return done(nil, []) }
        let (near, far) = LocalChannel.pair(proxy.context.loop)
        done(near, [])
        let arrival = Arrival(listener: .tcp, peer: PeerAddress(ip: client.peer, port: client.port))
        RawConnection(proxy, arrival, RawTarget(served.text), channel: far, early: Span()).start()
    }

    /// `RawConnection` has reported the cause.
    func streamWasNotGreeted() {}

    func flowEnded(_ flow: Flow) {
        let second = proxy.context.loop.now.nanoseconds / 1_000_000_000
        logged = (second, logged.second == second ? logged.count + 1 : 1)
        guard logged.count <= Self.linesMax, let name = endpoint?.text else { return }
        proxy.telemetry.accessLog.flow {
            $0.field("client_addr", flow.path.peer)
            $0.field("endpoint-id", NameSearch.ownName(name))
            if !NameSearch.tenant(name).isEmpty { $0.field("tenant-id", NameSearch.tenant(name)) }
            $0.field("port", Int(address.port))
            $0.field("bytes_in", flow.bytesIn)
            $0.field("bytes_out", flow.bytesOut)
            $0.field("duration", Duration.nanoseconds(flow.lastUsed - flow.started))
        }
    }
}
