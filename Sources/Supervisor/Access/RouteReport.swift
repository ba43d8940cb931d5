// Describes a route with a plan for `piko explain`, `piko server status routes`, the web UI and the report of a change. Pure.

import PikoBase
import PikoDocuments
import PikoServerSettings

/// Each endpoint's share and place, and who is left out.
struct RouteReport {
    private let route: OwnedRoute
    /// `endpoint_id` first.
    private let endpoints: [RouteEndpointDocument]

    private var plan: RoutePlan { route.route.plan }

    init(_ route: OwnedRoute, objection: (_ standIn: String) -> StandInObjection?) {
        let plan = route.route.plan
        var endpoints = ([route.main] + route.standIns).map { name in
            var endpoint = RouteEndpointDocument()
            endpoint.endpoint = name
            endpoint.leftOut = name == route.main ? nil : objection(name)?.text(beside: route.main)
            endpoint.share = plan.shares.first { route.wholeName($0.endpoint) == name }?.percent ?? 0
            endpoint.headerValues = plan.choices.filter { route.wholeName($0.endpoint) == name }.map(\.value)
            endpoint.fallback = plan.fallback.firstIndex { route.wholeName($0) == name }.map { $0 + 1 }
            return endpoint
        }
        endpoints[0].share = 100 - endpoints.filter { $0.leftOut == nil }.reduce(0) { $0 + $1.share }
        self.route = route
        self.endpoints = endpoints
    }

    func add(to document: inout RouteDocument) {
        document.plan = text
        document.endpoints = endpoints.count > 1 ? endpoints : nil
    }

    /// In whole sentences.
    var text: String {
        if !plan.redirect.isEmpty { return "It redirects to \(plan.redirect) with \(plan.status)." }
        if !plan.respond.isEmpty { return "It answers with its own page and \(plan.status)." }
        let serving = endpoints.filter { $0.leftOut == nil }
        var sentences: [String] = []
        if !plan.shares.isEmpty {
            let shares = serving.filter { $0.share > 0 || $0.endpoint == route.main }.map { "\($0.endpoint) \($0.share) %" }
            sentences.append("Shares: \(shares.joined(separator: ", ")).")
        }
        for endpoint in endpoints where !endpoint.headerValues.isEmpty {
            let values = endpoint.headerValues.map { "\"\($0)\"" }.joined(separator: " or ")
            sentences.append("\(plan.headerName) \(values) goes only to \(endpoint.endpoint).")
        }
        if !plan.fallback.isEmpty {
            let standbys = serving.filter { $0.fallback != nil }.sorted { $0.fallback ?? 0 < $1.fallback ?? 0 }
            sentences.append("Order: \(([route.main] + standbys.map(\.endpoint)).joined(separator: ", then ")).")
        }
        if !plan.rewrite.isEmpty { sentences.append("The service is below \(plan.rewrite).") }
        if !plan.unavailable.isEmpty { sentences.append("It has a page for outages.") }
        sentences += endpoints.compactMap { endpoint in endpoint.leftOut.map { "\(endpoint.endpoint) is left out: \($0)." } }
        return sentences.joined(separator: " ")
    }

    // MARK: Changes

    static func leftOut(_ standIn: String, of route: OwnedRoute, _ objection: StandInObjection) -> String {
        "route \(route.name) leaves \(standIn) out: \(objection.text(beside: route.main))"
    }

    /// What the operator should know about a stand-in. Nil if it serves, and has the guards of `endpoint_id`.
    static func note(on standIn: String, of route: OwnedRoute, kind: EndpointKind?, in map: AccessMap) -> String? {
        if let objection = map.objection(to: standIn, of: route, kind: kind) { return "The \(leftOut(standIn, of: route, objection))." }
        let guards = map.rules(of: route.main).filter { $0.config.isGuard }
        guard let pattern = StandInObjection.firstRule(of: guards, missingFrom: map.rules(of: standIn)) else { return nil }
        let common = String(zip(route.main, standIn).prefix { $0 == $1 }.map(\.0))
        let cure = common.isEmpty ? "give \(standIn) the same rule" : "let that rule match \"\(common)*\""
        return "The rule for \"\(pattern)\" guards \(standIn) at \(route.name), but not at its own addresses. To cover both, \(cure)."
    }
}
