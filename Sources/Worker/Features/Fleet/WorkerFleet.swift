// The fleet's entry point in a worker. The ports, the tunnels and the control socket use nothing else of it but `DeviceTokens`.

import PikoControl
import PikoReactor
import PikoTransport

/// Makes the fleet's parts and passes events to them.
final class WorkerFleet {
    private let proofs: ProofChecker
    private let issuer: TokenIssuer
    private let inventory: InventoryFeed
    private let calls: AgentCalls

    init(proxy: ProxyPort, upstream: UpstreamPort, supervisor: SupervisorLink) {
        proofs = ProofChecker(proxy, supervisor: supervisor)
        issuer = TokenIssuer(port: upstream, proofs: proofs)
        inventory = InventoryFeed(upstream.context.loop, upstream.authentications, supervisor: supervisor)
        calls = AgentCalls(upstream, inventory: inventory)
    }

    func receive(_ update: FeatureUpdate) {
        switch update {
        case .fleetOrder(let tunnel, let order): calls.offer(order, to: tunnel)
        case .pingDevice(let tunnel): inventory.agents[tunnel]?.tunnel.session?.ask()
        case .proofSpent(let request, let verdict): proofs.answered(request, verdict)
        default: break
        }
    }

    /// Takes the request and returns true if a device asks for a token.
    func answers(_ agent: UpstreamConnection, from peer: PeerAddress) -> Bool { issuer.answers(agent, from: peer) }

    /// Takes the request and returns true if another node asks about a device's proof. Every request passes here, so it is static: an
    /// ordinary one does not touch the fleet.
    static func answers(_ client: ProxyConnection) -> Bool {
        guard let summary = ProofChecker.question(of: client) else { return false }
        client.port.fleet.proofs.answer(summary, to: client)
        return true
    }
}

extension WorkerFleet: TunnelObserver {
    func tunnelOpened(_ tunnel: Tunnel, isMoved: Bool) { inventory.add(tunnel, isMoved: isMoved) }
    func tunnelLeft(_ tunnel: Tunnel) { inventory.remove(tunnel) }
    func tunnel(_ tunnel: Tunnel, accepted stream: Channel) { calls.accept(stream, of: tunnel) }
}
