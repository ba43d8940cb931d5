// A route with the whole names of its endpoints, and the rule that says which of them may stand in for its `endpoint_id`. Pure.
//
// A request passes the guards once, for `endpoint_id`. So a stand-in must have no guard of its own that this would skip.

package import PikoBase

/// One of the operator's routes, or of a tenant's.
package struct OwnedRoute: Sendable {
    package let route: HostRoute
    /// The tenant's name and a slash, or nothing.
    private let prefix: String

    /// `tenant`: empty for the operator.
    package init(_ route: HostRoute, tenant: String) {
        self.route = route
        prefix = tenant.isEmpty ? "" : tenant + "/"
    }

    package var name: String { route.host + route.path }
    package var main: String { wholeName(route.endpointID) }
    package var standIns: [String] { route.plan.answers ? [] : route.otherEndpoints.map(wholeName) }

    package func wholeName(_ endpoint: String) -> String { prefix + endpoint }
}

extension ServerConfig {
    /// The routes that have one of the optional keys, the operator's first.
    package var plannedRoutes: [OwnedRoute] {
        func planned(_ routes: [HostRoute], tenant: String) -> [OwnedRoute] {
            routes.filter { !$0.plan.isEmpty }.map { OwnedRoute($0, tenant: tenant) }
        }
        return planned(proxy.routes, tenant: "") + upstream.tenants.flatMap { planned($0.routes, tenant: $0.id) }
    }
}

/// Why a route sends no request to one of its stand-ins.
package enum StandInObjection: Equatable, Sendable {
    case notHTTP
    case otherOwner
    /// With the pattern of the stand-in's rule.
    case ownRule(String)

    /// Nil if it may serve.
    package init?(kind: EndpointKind?, hasSameOwner: Bool, ownRule: String?) {
        if !hasSameOwner {
            self = .otherOwner
        } else if kind ?? .http != .http {
            self = .notHTTP
        } else if let ownRule {
            self = .ownRule(ownRule)
        } else {
            return nil
        }
    }

    /// The pattern of the first of `rules` that `others` lack.
    package static func firstRule(of rules: [any ListedRule], missingFrom others: [any ListedRule]) -> String? {
        let missing = rules.first { rule in
            let effect = rule.config.effect
            if effect == EndpointRule() { return false }
            // A tenant could copy the operator's rule, with a forward auth service of its own.
            return !others.contains { $0.isOperators == rule.isOperators && $0.isForOwner == rule.isForOwner && $0.config.effect == effect }
        }
        return missing?.config.match
    }

    /// With its cure. `main`: the route's `endpoint_id`.
    package func text(beside main: String) -> String {
        switch self {
        case .notHTTP: "it does not serve HTTP; give it an http listener"
        case .otherOwner: "it has another owner than \(main); name an endpoint of the same owner"
        case .ownRule(let pattern): "its rule for \"\(pattern)\" does not apply to \(main); give both the same rule"
        }
    }
}
