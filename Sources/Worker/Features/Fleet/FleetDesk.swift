// The worker's side of the fleet: answers the calls of agents, tells the supervisor whom it has seen, and passes orders on.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoJSON
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// What the desk knows about an agent that has called or has an order waiting.
final class Caller {
    var report: [JSONMember] = []
    var order: JSONValue?
    var callsLeft = 0
    var refilledAt: Instant?
}

/// Serves the tunnels of one worker.
final class FleetDesk {
    private unowned let port: UpstreamPort
    private let supervisor: SupervisorLink
    private var serving: [UInt64: Tunnel] = [:]
    /// What the supervisor has yet to hear: tunnels that have changed, with whether each is new, and tunnels that are gone.
    private var changed: [UInt64: Bool] = [:]
    private var gone: [UInt64] = []
    private var needsReset = false
    private var sender: CallbackTimer?

    /// Calls of one session in ten seconds.
    private static let callsMax = 30
    /// News goes out in slices, so that agents can't keep the supervisor busy.
    private static let newsDelay = Duration.milliseconds(25)
    private static let newsBytesMax = 32_768

    init(_ port: UpstreamPort, supervisor: SupervisorLink) {
        self.port = port
        self.supervisor = supervisor
        sender = CallbackTimer(port.context.loop) { [unowned self] in sendNews() }
    }

    // MARK: Sightings

    func arrived(_ tunnel: Tunnel, isMoved: Bool) {
        serving[tunnel.id] = tunnel
        tell(of: tunnel, isNew: !isMoved)
        // Its report stayed at the worker that it came from.
        if isMoved, isEnrolled(tunnel) { tunnel.ring() }
    }

    func left(_ tunnel: Tunnel) {
        guard serving.removeValue(forKey: tunnel.id) != nil else { return }
        if changed.removeValue(forKey: tunnel.id) != true { gone.append(tunnel.id) }
        sendSoon()
    }

    /// Tells a supervisor that has just taken over who is here.
    func repeatSightings() {
        (changed, gone, needsReset) = (serving.mapValues { _ in false }, [], true)
        sendSoon()
    }

    func isEnrolled(_ tunnel: Tunnel) -> Bool {
        port.authentications.fleet.hasKey(tunnel.token.marks.key, of: tunnel.endpoint.tenant)
    }

    private func sighting(of tunnel: Tunnel, isNew: Bool = false) -> JSONValue {
        let (token, origin, isEnrolled) = (tunnel.token, tunnel.origin, isEnrolled(tunnel))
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
        ])
        return JSONValue(fields: [
            "tunnel": JSONValue(unsigned: tunnel.id), "endpoint": .string(tunnel.endpoint.ownName),
            "facts": facts.updating(tunnel.caller?.report ?? []),
        ])
    }

    private func tell(of tunnel: Tunnel, isNew: Bool = false) {
        if changed[tunnel.id] == nil { changed[tunnel.id] = isNew }
        sendSoon()
    }

    private func sendSoon() { if sender?.isScheduled == false { sender?.schedule(after: Self.newsDelay) } }

    private func sendNews() {
        var news = needsReset ? [JSONValue(fields: ["reset": .bool(true)]).documentText] : []
        var bytes = 0
        for (id, isNew) in Array(changed.prefix(200)) where bytes < Self.newsBytesMax {
            changed[id] = nil
            guard let line = serving[id].map({ sighting(of: $0, isNew: isNew).documentText }) else { continue }
            news.append(line)
            bytes += line.utf8.count
        }
        news += gone.suffix(1_000).map { JSONValue(fields: ["gone": JSONValue(unsigned: $0)]).documentText }
        gone.removeLast(min(gone.count, 1_000))
        needsReset = false
        if !changed.isEmpty || !gone.isEmpty { sendSoon() }
        guard supervisor.features.contains(ControlFeatures(field: .sightings)) else { return }
        for page in ControlFields.pages(.sightings, lines: news) {
            supervisor.send(.reportRequest(request: 0, path: "devices"), fields: page)
        }
    }

    // MARK: Calls

    /// Keeps each order until its device calls.
    func take(orders: [String]) {
        for line in orders {
            guard let value = JSONValue(document: Array(line.utf8)), let id = value["tunnel"]?.integer,
                let tunnel = serving[UInt64(clamping: id)]
            else { continue }
            caller(of: tunnel).order = value["order"]
            tunnel.ring()
        }
    }

    private func caller(of tunnel: Tunnel) -> Caller {
        let caller = tunnel.caller ?? Caller()
        tunnel.caller = caller
        return caller
    }

    /// The agent has opened a stream.
    func accept(_ channel: Channel, of tunnel: Tunnel) {
        let (caller, loop) = (caller(of: tunnel), port.context.loop)
        if caller.refilledAt.map({ loop.now - $0 >= .seconds(10) }) ?? true {
            (caller.refilledAt, caller.callsLeft) = (loop.now, Self.callsMax)
        }
        guard caller.callsLeft > 0 else {
            port.telemetry.count(fleet: .callsRefused)
            return channel.abort()
        }
        caller.callsLeft -= 1
        CallStream.read(from: channel, loop: loop) { [self, weak tunnel] line in
            guard let line else { return }
            // The agent repeats a call that came while its session moved to another worker.
            guard let tunnel, !tunnel.isMoving, serving[tunnel.id] != nil else { return channel.abort() }
            CallStream.write(answer(JSONValue(document: line) ?? .null, tunnel).documentBytes, to: channel)
            channel.close()
        }
    }

    private func answer(_ call: JSONValue, _ tunnel: Tunnel) -> JSONValue {
        switch call["call"]?.string {
        case "renew": return renew(tunnel, with: Array((call["token"]?.string ?? "").utf8))
        case "report":
            let report = DeviceReport.members(of: call, isEnrolled: isEnrolled(tunnel))
            if report != caller(of: tunnel).report { tell(of: tunnel) }
            caller(of: tunnel).report = report
            return JSONValue(fields: ["order": caller(of: tunnel).order.take()])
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
        let keys = all.fleet.keys(for: token, beside: tenant?.upstream ?? all.upstream)
        let permission: TokenPermission
        do throws(AuthenticationError) {
            permission = try keys.permission(token.span, now: now)
            guard permission.endpoints.permits(endpoint.ownBytes) else { throw .notPermitted }
            try all.refuseRevoked(permission)
        } catch {
            all.refused(error, by: keys)
            return refusal("\(error.text)")
        }
        let (old, new) = (tunnel.token.marks, permission.identity.marks)
        guard new.subject == old.subject, new.id == old.id, tunnel.offer?.offer.hasClaims != true,
            permission.quotas + (tenant?.tunnelQuotas ?? []) == tunnel.quotas
        else { return refusal("the token needs a new session, because its sub, jti or limits differ or the tunnel has claims") }
        tunnel.renew(permission.identity, expiry: keys.endsTunnels ? permission.expiry : nil)
        port.telemetry.count(fleet: .renewals)
        if !isEnrolled(tunnel) { tell(of: tunnel) }
        let credential = tunnel.agent.map { agent in
            endpoint.data?.renewed(agent, limit: tunnel.expiry, token: tunnel.token.marks)
            var text = ByteBuffer()
            port.credentials.write(
                agent: agent, endpoint: endpoint.ownBytes, tenant: endpoint.tenant, limit: tunnel.expiry, token: tunnel.token.marks,
                into: &text)
            return JSONValue.string(String(decoding: [UInt8](copying: text.span), as: UTF8.self))
        }
        return JSONValue(fields: ["expires_in": JSONValue(unsigned: tunnel.secondsLeft), "credential": credential])
    }
}
