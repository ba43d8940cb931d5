// Which endpoint a request means that does not say its exact name. A host names it, in which the case of letters does not count; or,
// with `proxy.infer_tenant`, the request names no tenant. The endpoint of exactly the name always comes first.

import PikoControl

/// The name that a request asks for.
struct AskedName {
    /// As it came, behind the tenant's where the request says one.
    let name: String
    /// Whether a host says it, whose letters have no case.
    let isHost: Bool
    /// Whether the only tenant that has the endpoint is meant.
    let findsTenant: Bool

    enum Choice: Equatable {
        case endpoint(String)
        /// Several tenants have it.
        case severalTenants
        case none
    }

    /// Chooses among the endpoints that have the name in small letters. Those with 0 listeners have just lost their last one: it may be
    /// about to come back, so that nobody else gets its requests. `isTenant`: whether this node knows a tenant.
    func choose(_ found: [RemoteEntry], isTenant: (String) -> Bool) -> Choice {
        if found.contains(where: { isSame($0.node, name) }) { return .endpoint(name) }
        let own = found.filter { isHost && NameSearch.tenant($0.node).utf8.elementsEqual(NameSearch.tenant(name).utf8) }
        if let best = Self.best(own) { return .endpoint(best) }
        guard findsTenant else { return .none }
        let tenants = found.filter { !NameSearch.tenant($0.node).isEmpty && isTenant(NameSearch.tenant($0.node)) }
        let exact = tenants.filter { isSame(NameSearch.ownName($0.node), name) }
        let meant = exact.isEmpty && isHost ? tenants : exact
        guard let best = Self.best(meant) else { return .none }
        let isOnly = meant.allSatisfy { isSame(NameSearch.tenant($0.node), NameSearch.tenant(best)) }
        return isOnly ? .endpoint(best) : .severalTenants
    }

    /// One that has listeners, if there is any. All nodes choose the same.
    private static func best(_ entries: [RemoteEntry]) -> String? {
        let served = entries.filter { $0.listeners > 0 }
        return (served.isEmpty ? entries : served).map(\.node).max { NameSearch.isPreferred($1, to: $0) }
    }

    /// Byte for byte: Swift's own comparison takes some different bytes for equal.
    private func isSame(_ left: String, _ right: String) -> Bool { left.utf8.elementsEqual(right.utf8) }
}
