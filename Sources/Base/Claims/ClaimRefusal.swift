// Why an agent does not get a host or a port. The agent logs these words, so they say what to do and name no other tenant.

/// A refused or lost claim.
public struct ClaimRefusal: Error, Equatable, Sendable {
    public enum Reason: CaseIterable, Sendable {
        case invalid, noToken, token, tenantToken, tenant, reserved, routed, notOffered, tooLong
        case taken, noFreePort, sharedPort, tokenLimit, tenantLimit, full
        case noStateFolder, noClusterKey, cannotSave, joining, upgrading
    }

    public var reason: Reason
    /// Nil if the reason concerns no single name.
    public var name: ClaimName?

    public init(_ reason: Reason, _ name: ClaimName? = nil) {
        self.reason = reason
        self.name = name
    }

    /// The HTTP status. Agents retry sooner after 503.
    public var status: Int {
        switch reason {
        case .invalid, .tooLong: 400
        case .noToken, .token, .tenantToken, .tenant, .reserved, .routed, .notOffered: 403
        case .tokenLimit, .tenantLimit, .noStateFolder, .noClusterKey: 403
        case .taken, .noFreePort, .sharedPort, .full: 409
        case .cannotSave, .joining, .upgrading: 503
        }
    }

    /// Every message starts with these words.
    public static let prefix = "cannot claim "

    public var message: String { "\(Self.prefix)\(name?.phrase ?? "a host or port"): \(explanation)" }

    private var explanation: String {
        let flag = name?.isPort == false ? "--host" : "--port"
        return switch reason {
        case .invalid: "the x-piko-offer header is invalid"
        case .noToken: "only a token can permit a claim, and the server checks none; the operator must set upstream.auth"
        case .token: "the token does not permit it; create one with piko token create \(flag)"
        case .tenantToken:
            "the token does not permit it; once it is in the tenant's claims, make a new token with piko tenants token"
                + " (with the tenant's own key: piko token create \(flag))"
        case .tenant: "the tenant may not claim it; ask the operator to add it to the tenant's claims"
        case .reserved where name?.isPort == true: "it belongs to another user or tenant; choose another one"
        case .reserved:
            "the name belongs to the server or another tenant, or is an endpoint's usual name; choose another one,"
                + " or ask the operator to route it in proxy.routes"
        case .routed: "a configured route has this host; choose another name, or ask the operator to remove the route"
        case .notOffered: "the server does not offer it to agents; the operator must list it in proxy.ports with route: agents"
        case .tooLong: "the host and the endpoint's name are too long together; shorten one of them"
        case .taken: "another endpoint claimed it first; choose another one, or ask the operator to run piko server release"
        case .noFreePort: "no permitted port is free; ask the operator for more ports of this protocol in proxy.ports with route: agents"
        case .sharedPort: "it is in the ranges of two tenants; ask the operator to separate their claims.ports"
        case .tokenLimit: "the token has reached its limit of claims; raise --max-claims, or ask the operator to release one"
        case .tenantLimit: "the tenant has reached claims.max; ask the operator to raise it or to release a claim"
        case .full: "the cluster holds too many claims; ask the operator to release some"
        case .noStateFolder: "the server cannot store claims; the operator must set server.state_dir"
        case .noClusterKey: "the cluster has no key; the operator must set cluster.gossip.secret_keys"
        case .cannotSave: "the server cannot use its server.state_dir; its log says why"
        case .joining: "the server has not joined its cluster yet"
        case .upgrading: "the server is being upgraded"
        }
    }
}
