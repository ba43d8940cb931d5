// Keeps a visitor's token in `Authorization` from a service that could open its neighbours' endpoints with it (docs/tokens.md).
//
// Each worker that passes a request on decides for itself, because the one before or after it may have other rules. It judges the
// token and not how the request was admitted, so the rule also holds at public endpoints and for the questions of forward auth.

import PikoBase
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTransport
import PikoWire

/// Decides which `Authorization` fields a request loses.
enum TokenGuard {
    /// Returns the edits, with the request's `Authorization` dropped if its service must not get it.
    @inline(never)
    static func removingToken(of client: ProxyConnection, besides others: FieldEdits?) -> FieldEdits? {
        // The parser refuses a second such field.
        guard let field = client.head.fields.first(where: { $0.known == .authorization }) else { return others }
        let checked = client.request.visit?.accessToken
        let isWithheld = client.withHeadBytes { withholds($0.extracting(field.value), checked, from: client.request.target, client) }
        guard isWithheld, !isSetByRule(client) else { return others }
        var edits = others ?? FieldEdits()
        edits.dropped = Set(edits.dropped + [field.name.lowerBound]).sorted()
        return edits
    }

    /// A line of `Authorization` with the last value that the service may get, or nothing. A request may have only one such line.
    static func line(of values: [[UInt8]], for client: ProxyConnection) -> [UInt8] {
        values.isEmpty ? [] : line(of: values, to: client.request.target, for: client)
    }

    /// The same for a phase, which can't read `client.request` because it is changing it.
    static func line(of values: [[UInt8]], to target: EndpointResolver, for client: ProxyConnection) -> [UInt8] {
        values.last { !withholds($0.span, nil, from: target, client) }.map { Array("Authorization: ".utf8) + $0 + [0x0d, 0x0a] } ?? []
    }

    /// Whether the service of the client's request must not get that value of `Authorization`. `checked`: set if it is an access token.
    private static func withholds(_ value: Span<UInt8>, _ checked: CheckedToken?, from target: EndpointResolver, _ client: ProxyConnection)
        -> Bool
    {
        guard let endpoint = target.endpoint else { return false }
        let all = client.port.authentications
        // A server without owners passes every token on, as the original Piko does.
        guard all.tenants.hasUsers || target.tenant != nil || isDevice(endpoint, of: client) else { return false }
        if let version = checked?.harmlessAt, version == all.keysVersion, !isDevice(endpoint, of: client) { return false }
        let token = value.extracting(lastWord(of: value))
        // Basic credentials and most API keys end here, because every JWT has dots.
        guard firstIndex(of: UInt8(ascii: "."), in: token, range: token.indices) < token.count else { return false }
        let now = SystemClock.unixSeconds
        if let tenant = target.tenant, isDevice(endpoint, of: client), isAccepted(token, by: tenant, now: now) { return true }
        switch all.proxy.holder(of: token, now: now) {
        case .user: return true
        case .other: return !belongsToOperator(endpoint, of: client)
        case nil:
            let holder = all.upstream.holder(of: token, now: now)
            if holder == nil { checked?.harmlessAt = all.keysVersion }
            return holder == .user
        }
    }

    private static func isAccepted(_ token: Span<UInt8>, by tenant: Tenant, now: UInt64) -> Bool {
        tenant.proxy?.holder(of: token, now: now) != nil || tenant.upstream.holder(of: token, now: now) != nil
    }

    /// The map of owners learns of a fleet only after its first device has connected. So this also looks at the chosen agent.
    private static func belongsToOperator(_ endpoint: Endpoint, of client: ProxyConnection) -> Bool {
        !isDevice(endpoint, of: client) && client.port.hosts.places.map.owner(ofEndpoint: endpoint.name) == .operator
    }

    /// Whether this worker has chosen an agent, and that is an enrolled device.
    private static func isDevice(_ endpoint: Endpoint, of client: ProxyConnection) -> Bool {
        guard let agent = client.router.route.servedBy else { return false }
        return client.port.authentications.isDeviceKey(agent.token.key, of: endpoint.tenant)
    }

    /// A token with a wrong scheme, or with none, is worth as much to whoever gets it.
    private static func lastWord(of value: Span<UInt8>) -> Range<Int> {
        var start = 0
        while true {
            let space = firstIndex(of: UInt8(ascii: " "), in: value, range: start..<value.count)
            if space == value.count { return start..<space }
            start = space + 1
        }
    }

    /// A rule's value is no visitor's token. Behind a sibling or node, it is part of the head.
    private static func isSetByRule(_ client: ProxyConnection) -> Bool {
        guard !client.request.origin.needsAdmission else { return false }
        return Visit.hiddenNames(client).contains { $0.lowercased() == "authorization" }
    }
}
