// Tells the supervisor's inventory which agents this worker has.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoFleet
import PikoJSON
import PikoReactor
import PikoTelemetry

/// What the fleet knows about the agent of a tunnel.
final class ConnectedAgent {
    let tunnel: Tunnel
    var report: [JSONMember] = []
    /// Waits for the agent's next call.
    var order: FleetOrder?
    var callsLeft = 0
    var refilledAt: Instant?

    init(_ tunnel: Tunnel) { self.tunnel = tunnel }
}

/// Sends updates in batches, so that agents can't keep the supervisor busy.
final class InventoryFeed {
    /// By tunnel.
    private(set) var agents: [UInt64: ConnectedAgent] = [:]
    private let authentications: Authentications
    private let supervisor: SupervisorLink
    /// What the supervisor has yet to hear: tunnels that have changed, with whether each is new, and tunnels that are gone.
    private var changed: [UInt64: Bool] = [:]
    private var gone: [UInt64] = []
    private var needsReset = false
    private var sender: CallbackTimer?

    private static let batchDelay = Duration.milliseconds(25)
    private static let batchBytesMax = 32_768

    init(_ loop: Loop, _ authentications: Authentications, supervisor: SupervisorLink) {
        self.authentications = authentications
        self.supervisor = supervisor
        sender = CallbackTimer(loop) { [unowned self] in sendBatch() }
        supervisor.whenGreeted { [weak self] in self?.repeatAll() }
    }

    func add(_ tunnel: Tunnel, isMoved: Bool) {
        agents[tunnel.id] = ConnectedAgent(tunnel)
        markChanged(tunnel, isNew: !isMoved)
        // Its report stayed at the worker that it came from.
        if isMoved, authentications.isDevice(tunnel) { tunnel.ring() }
    }

    func remove(_ tunnel: Tunnel) {
        guard agents.removeValue(forKey: tunnel.id) != nil else { return }
        if changed.removeValue(forKey: tunnel.id) != true { gone.append(tunnel.id) }
        sendSoon()
    }

    func markChanged(_ tunnel: Tunnel, isNew: Bool = false) {
        if changed[tunnel.id] == nil { changed[tunnel.id] = isNew }
        sendSoon()
    }

    /// Tells a supervisor that has just taken over who is here.
    private func repeatAll() {
        (changed, gone, needsReset) = (agents.mapValues { _ in false }, [], true)
        sendSoon()
    }

    private func update(of agent: ConnectedAgent, isNew: Bool) -> InventoryUpdate {
        let tunnel = agent.tunnel
        let (token, origin, isEnrolled) = (tunnel.token, tunnel.origin, authentications.isDevice(tunnel))
        var name = token.subject
        if !isEnrolled {
            // The name of an enrolled device has no "@", so no other agent can take its entry.
            let host = origin.address[..<(origin.address.lastIndex(of: ":") ?? origin.address.endIndex)]
            name = VisibleText.escaping("\(name.isEmpty ? tunnel.endpoint.ownName : name)@\(host)")
            name = String(decoding: name.utf8.map { $0 == UInt8(ascii: "/") ? UInt8(ascii: "_") : $0 }, as: UTF8.self)
        }
        let tenant = String(decoding: tunnel.endpoint.tenant, as: UTF8.self)
        let facts = JSONValue(fields: [
            "name": .string(name), "tenant": tenant.isEmpty ? nil : .string(tenant), "enrolled": .bool(isEnrolled),
            "version": .string(origin.program), "address": .string(origin.address), "jti": .string(token.id),
            "labels": isNew && !isEnrolled ? .object([]) : nil,
            // A device renews its own token, and each renewal would have to be stored.
            "expires": isEnrolled ? nil : tunnel.expiry.map { JSONValue(unsigned: $0) } ?? .null,
            "issued": isEnrolled || token.issuedAt == 0 ? nil : JSONValue(unsigned: UInt64(token.issuedAt)),
        ])
        return .open(tunnel: tunnel.id, endpoint: tunnel.endpoint.ownName, facts: facts.updating(agent.report))
    }

    private func sendSoon() { if sender?.isScheduled == false { sender?.schedule(after: Self.batchDelay) } }

    private func sendBatch() {
        var batch: [InventoryUpdate] = needsReset ? [.reset] : []
        var bytes = 0
        for (id, isNew) in Array(changed.prefix(200)) where bytes < Self.batchBytesMax {
            changed[id] = nil
            guard let next = agents[id].map({ update(of: $0, isNew: isNew) }) else { continue }
            batch.append(next)
            bytes += next.text.utf8.count
        }
        batch += gone.suffix(1_000).map { InventoryUpdate.closed(tunnel: $0) }
        gone.removeLast(min(gone.count, 1_000))
        needsReset = false
        if !changed.isEmpty || !gone.isEmpty { sendSoon() }
        supervisor.send(.inventory(batch))
    }
}
