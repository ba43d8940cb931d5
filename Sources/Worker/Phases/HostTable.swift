// The routes of the operator and of all tenants, as a worker looks them up.

import PikoConfig
import PikoMemory
import PikoServerSettings
import PikoText
import PikoWire

/// Host and path in; endpoint out.
final class HostTable {
    /// Prepares a plan at its first use, so that a change of many routes stalls nobody.
    final class PlanSlot {
        let route: OwnedRoute
        private(set) lazy var prepared: PreparedPlan = PreparedPlan(route)
        private(set) lazy var standIns: [String] = route.standIns

        init(_ route: OwnedRoute) { self.route = route }
    }

    /// Where a route leads.
    struct Target {
        /// The whole name, "TENANT/ENDPOINT" for a tenant's endpoint.
        let endpoint: String
        let bytes: [UInt8]
        /// Empty if the endpoint has no tenant.
        let tenant: String
        let stripsPath: Bool
        let plan: PlanSlot?

        init(endpoint: String, stripsPath: Bool = false, plan: PlanSlot? = nil) {
            self.plan = plan
            self.endpoint = endpoint
            self.stripsPath = stripsPath
            bytes = Array(endpoint.utf8)
            tenant = bytes.firstIndex(of: EndpointName.separator).map { String(decoding: endpoint.utf8.prefix($0), as: UTF8.self) } ?? ""
        }
    }

    let places = HostPlaces()
    private(set) var tree = RouteTree()
    private(set) var targets: [Target] = []
    /// The routes of each tenant that has any. The operator has the empty name.
    private var routes: [String: [HostRoute]] = [:]
    /// The operator's next routes, which arrive in pages.
    private var pages: [HostRoute] = []
    private var next: [String: [HostRoute]] = [:]
    /// The server's own names. A tenant's wildcard skips them.
    private var serverNames: Set<String> = []
    private var nextServer: OwnHosts?
    private var publicURL = ""
    /// The plan of each route of `routes`. Other owners' changes keep them, with what they have learned.
    private var plans: [String: [PlanSlot?]] = [:]

    /// The routes in which the endpoint is a stand-in.
    func routes(withStandIn endpoint: Endpoint) -> [OwnedRoute] {
        let owners = Set(["", String(decoding: endpoint.tenant, as: UTF8.self)]).sorted()
        let planned = owners.flatMap { plans[$0] ?? [] }.compactMap(\.self)
        return planned.filter { $0.standIns.contains(endpoint.name) }.map(\.route)
    }

    /// The operator's and the tenant's routes that lead to the endpoint.
    func routes(to endpoint: Endpoint) -> [HostRoute] {
        let own = endpoint.tenant.isEmpty ? [] : routes[String(decoding: endpoint.tenant, as: UTF8.self)] ?? []
        return (routes[""] ?? []).filter { $0.endpointID == endpoint.name } + own.filter { $0.endpointID == endpoint.ownName }
    }

    /// Returns the routes of the page.
    @discardableResult
    func add(page texts: [String]) -> [HostRoute] {
        let routes = texts.compactMap { try? HostRoute(settingText: $0) }
        pages += routes
        return routes
    }

    /// The pages so far replace the operator's routes at `apply`.
    func finishPages() { next[""] = exchange(&pages, with: []) }

    func prepare(tenant id: String, _ own: [HostRoute]) {
        if own != routes[id] ?? [] || next[id] != nil { next[id] = own }
    }

    func prepare(_ config: ServerConfig) {
        nextServer = OwnHosts(config)
        publicURL = config.proxy.publicURL
    }

    func apply() {
        if nextServer != nil || next[""] != nil {
            places.map.configured.insert(Owner(operatorWith: next[""] ?? routes[""] ?? [], publicURL: publicURL))
        }
        if let server = nextServer.take() { places.map.server = server }
        if next.isEmpty, places.map.server.names == serverNames { return }
        serverNames = places.map.server.names
        let covered = Dictionary(grouping: serverNames, by: Wildcard.oneLabel(covering:))
        for (owner, own) in exchange(&next, with: [:]) {
            routes[owner] = own.isEmpty ? nil : own
            plans[owner] = own.isEmpty ? nil : own.map { $0.plan.isEmpty ? nil : PlanSlot(OwnedRoute($0, tenant: owner)) }
        }
        (tree, targets) = (RouteTree(), [])
        for (owner, own) in routes {
            for (route, plan) in zip(own, plans[owner] ?? []) {
                tree.add(host: route.host, path: route.path, route: targets.count)
                if !owner.isEmpty { for name in covered[route.host] ?? [] { tree.exemptFromWildcards(name) } }
                let name = owner.isEmpty ? route.endpointID : "\(owner)/\(route.endpointID)"
                targets.append(Target(endpoint: name, stripsPath: route.stripsPath, plan: plan))
            }
        }
    }
}
