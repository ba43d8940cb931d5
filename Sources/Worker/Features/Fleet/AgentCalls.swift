// Answers the calls that agents make through their sessions: to renew a token, or to report on themselves and fetch an order.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoFleet
import PikoJSON
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// Serves the tunnels of one worker.
final class AgentCalls {
    private unowned let port: UpstreamPort
    private let inventory: InventoryFeed

    /// Calls of one session in ten seconds.
    private static let callsMax = 30

    init(_ port: UpstreamPort, inventory: InventoryFeed) {
        self.port = port
        self.inventory = inventory
    }

    /// Keeps the order until its device calls.
    func offer(_ order: FleetOrder, to tunnel: UInt64) {
        guard let agent = inventory.agents[tunnel] else { return }
        agent.order = order
        agent.tunnel.ring()
    }

    /// The agent has opened a stream. It repeats a call that is aborted because its session moves to another worker.
    func accept(_ channel: Channel, of tunnel: Tunnel) {
        guard let caller = inventory.agents[tunnel.id] else { return channel.abort() }
        let loop = port.context.loop
        if caller.refilledAt.map({ loop.now - $0 >= .seconds(10) }) ?? true {
            (caller.refilledAt, caller.callsLeft) = (loop.now, Self.callsMax)
        }
        guard caller.callsLeft > 0 else {
            port.telemetry.count(fleet: .callsRefused)
            return channel.abort()
        }
        caller.callsLeft -= 1
        CallStream.read(from: channel, loop: loop) { [self, id = tunnel.id] line in
            guard let line else { return }
            guard let caller = inventory.agents[id], !caller.tunnel.isMoving else { return channel.abort() }
            CallStream.write(answer(JSONValue(document: line) ?? .null, caller).documentBytes, to: channel)
            channel.close()
        }
    }

    private func answer(_ call: JSONValue, _ caller: ConnectedAgent) -> JSONValue {
        let tunnel = caller.tunnel
        switch call["call"]?.string {
        case "renew": return renew(tunnel, with: Array((call["token"]?.string ?? "").utf8))
        case "certificates": return AddressReport(tunnel, port).json
        case "lost": return port.tunnels.streams.answer(lost: call, from: tunnel)
        case "nodes": return port.tunnels.streams.answer(nodes: call)
        case "stop":
            port.tunnels.wentAway(tunnel, .stop)
            return .object([])
        case "service":
            tunnel.serviceDownAt = call["reachable"] == .bool(false) ? port.context.loop.now : nil
            tunnel.serviceSuspectAt = call["in_doubt"] == .bool(true) ? port.context.loop.now : nil
            return .object([])
        case "report":
            let report = DeviceReport.members(of: call, isEnrolled: port.authentications.isDevice(tunnel))
            // During a handover, the other process's report may have replaced this one in the inventory.
            if report != caller.report || caller.order != nil { inventory.markChanged(tunnel) }
            caller.report = report
            return JSONValue(fields: ["order": caller.order.take()?.json])
        default: return refusal("unknown call")
        }
    }

    private func refusal(_ text: String) -> JSONValue {
        port.telemetry.count(fleet: .callsRefused)
        return JSONValue(fields: ["error": .string(text)])
    }

    /// Replaces the tunnel's token by one with the same `sub`, `jti` and limits. Any other change needs a new session, because open
    /// connections at all nodes are revoked by the token that they began with.
    private func renew(_ tunnel: Tunnel, with token: [UInt8]) -> JSONValue {
        let (all, endpoint, now) = (port.authentications, tunnel.endpoint, SystemClock.unixSeconds)
        let tenant = all.tenants.named(String(decoding: endpoint.tenant, as: UTF8.self))
        guard all.tenants.admits(String(decoding: endpoint.tenant, as: UTF8.self)) else { return refusal("unknown tenant") }
        let keys = all.devices.keys(for: token, beside: tenant?.upstream ?? all.upstream)
        let permission: TokenPermission
        do throws(AuthenticationError) {
            permission = try keys.permission(token.span, now: now)
            guard permission.endpoints.permits(endpoint.ownBytes) else { throw .notPermitted }
            try all.refuseRevoked(permission)
        } catch {
            all.refused(error, by: keys)
            return refusal("\(error.text)")
        }
        let (old, new) = (tunnel.token.digests, permission.identity.digests)
        guard new.subject == old.subject, new.id == old.id, tunnel.offer?.offer.hasClaims != true,
            permission.quotas + (tenant?.tunnelQuotas ?? []) == tunnel.quotas
        else { return refusal("the token needs a new session, because its sub, jti or limits differ or the tunnel has claims") }
        tunnel.renew(permission.identity, expiry: keys.endsTunnels ? permission.expiry : nil)
        port.telemetry.count(fleet: .renewals)
        if !port.authentications.isDevice(tunnel) { inventory.markChanged(tunnel) }
        let credential = tunnel.agent.map { agent in
            endpoint.data?.renewed(agent, limit: tunnel.expiry, token: tunnel.token.digests)
            var text = ByteBuffer()
            port.credentials.write(
                agent: agent, tunnel.traits, endpoint: endpoint, limit: tunnel.expiry, token: tunnel.token.digests,
                into: &text)
            return JSONValue.string(String(decoding: [UInt8](copying: text.span), as: UTF8.self))
        }
        return JSONValue(fields: ["expires_in": JSONValue(unsigned: tunnel.secondsLeft), "credential": credential])
    }
}
