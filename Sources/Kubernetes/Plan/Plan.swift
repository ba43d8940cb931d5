// From the cluster's objects to listeners, routes and complaints. Pure, and the same in every replica. An object keeps a name
// or a host that it holds, and the oldest object wins every other conflict.

internal import PikoBase
internal import PikoConfig

/// What the controller serves.
struct Plan: Equatable {
    /// One tunnel group at the server.
    struct Listener: Equatable {
        var endpoint: String
        /// Nil for an Ingress. If the endpoint has routes, they choose the address of each request.
        var address: ServiceAddress?
        var isTCP = false
        /// The host and the port to claim at the server.
        var host: String?
        var publicPort: String?
    }

    /// What became of one object.
    struct Outcome: Equatable {
        var endpoints: [String] = []
        var complaints: [Complaint] = []
        /// Of an Ingress: the endpoints that its status must record.
        var held: Set<String> = []
        /// Of an Ingress: the annotations that its status must name.
        var unsupported: Set<String> = []
    }

    var listeners: [Listener] = []
    var routes: [String: IngressRoutes] = [:]
    /// For each object that asks to be exposed.
    var outcomes: [ObjectKey: Outcome] = [:]
}

/// Makes a plan.
struct Planner {
    static let listenersMax = 10_000
    /// The hosts of one Ingress. Each gets a copy of the rules without a host.
    static let hostsMax = 100
    /// The shares of one namespace, so that it can't use up the controller. Rules are counted with their copies.
    static let namespaceListenersMax = 2_000
    static let namespaceRulesMax = 10_000

    private let cluster: Cluster
    private let config: KubernetesConfig
    private let names: EndpointNames
    private var plan = Plan()
    /// The object that took each endpoint first.
    private var owners: [String: ObjectKey] = [:]
    private var holders: Holders
    /// The hosts of each endpoint that serves an Ingress's rules without a host.
    private var ownHosts: [String: [String]] = [:]
    /// The namespace of each default name.
    private var defaultNames: [String: String] = [:]
    private var listenerCounts: [String: Int] = [:]
    private var ruleCounts: [String: Int] = [:]
    private var tables: [String: IngressRoutes.Builder] = [:]

    static func plan(_ cluster: Cluster, _ config: KubernetesConfig, after previous: Plan? = nil) -> Plan {
        var planner = Planner(cluster, config, previous: previous)
        let services = cluster.services.values.filter { $0.label != nil && $0.label != "false" }.sorted {
            $0.metadata.isOlder(than: $1.metadata)
        }
        var ingresses = cluster.ingresses.values.filter(\.isOurs).sorted { $0.metadata.isOlder(than: $1.metadata) }[...]
        for service in services { planner.reserve(service) }
        for ingress in ingresses { planner.reserve(ingress) }
        for service in services {
            while let ingress = ingresses.first, ingress.metadata.isOlder(than: service.metadata) { planner.add(ingresses.removeFirst()) }
            planner.add(service)
        }
        for ingress in ingresses { planner.add(ingress) }
        planner.finishRoutes()
        return planner.plan
    }

    private init(_ cluster: Cluster, _ config: KubernetesConfig, previous: Plan?) {
        holders = Holders(previous: config.hasSeveralNamespaces ? previous : nil)
        self.cluster = cluster
        self.config = config
        names = EndpointNames(prefix: config.endpointPrefix, className: config.className)
    }

    private mutating func reserve(_ service: ServiceObject) {
        let key = service.metadata.key
        guard let endpoint = try? names.name(of: key, annotation: service.endpointAnnotation) else { return }
        if names.isDefault(service.endpointAnnotation, of: key) { defaultNames[endpoint] = key.namespace }
        holders.note(key, asks: [endpoint], held: Set([service.heldEndpoint].compactMap(\.self)))
    }

    private mutating func reserve(_ ingress: IngressObject) {
        let key = ingress.metadata.key
        var endpoints = ingress.hosts.prefix(Self.hostsMax).map(names.name(ofHost:))
        if ingress.hasOwnEndpoint, let endpoint = try? names.name(of: key, annotation: ingress.endpointAnnotation) {
            if names.isDefault(ingress.endpointAnnotation, of: key) { defaultNames[endpoint] = key.namespace }
            endpoints.append(endpoint)
        }
        holders.note(key, asks: endpoints, held: ingress.heldEndpoints)
    }

    private mutating func take(_ endpoint: String, for key: ObjectKey) throws(Complaint) {
        if let owner = holders[endpoint] ?? owners[endpoint], owner != key {
            throw Complaint(
                "EndpointTaken",
                "\(owner) has the endpoint \(endpoint); choose another name with the annotation \(config.className)/endpoint")
        }
        owners[endpoint] = key
    }

    private mutating func listen(_ listeners: [Plan.Listener], in namespace: String) throws(Complaint) {
        guard listenerCounts[namespace, default: 0] + listeners.count <= Self.namespaceListenersMax else {
            throw Complaint("TooManyListeners", "the namespace already has \(Self.namespaceListenersMax) listeners; use another namespace")
        }
        guard plan.listeners.count + listeners.count <= Self.listenersMax else {
            throw Complaint(
                "TooManyListeners", "the controller already has \(Self.listenersMax) listeners; run another one with its own class")
        }
        listenerCounts[namespace, default: 0] += listeners.count
        plan.listeners += listeners
    }

    private func refusal(_ foreign: ForeignRequests, endpoints: [String]) -> Complaint? {
        let tenant = config.agent.connect.token.tenantID
        return foreign.refusal(endpoints: endpoints.map { tenant.isEmpty ? $0 : "\(tenant)/\($0)" }, className: config.className)
    }

    // MARK: Services

    private mutating func add(_ service: ServiceObject) {
        let key = service.metadata.key
        var held = ""
        do throws(Complaint) {
            guard service.label == "true" else {
                throw Complaint("InvalidLabel", "\(config.className)/expose: \"\(service.label ?? "")\" is neither true nor false")
            }
            let endpoint = try names.name(of: key, annotation: service.endpointAnnotation)
            // A Service keeps its name while it is broken, so that its clients never reach another team's Service.
            try take(endpoint, for: key)
            held = "endpoint \(endpoint): "
            if let refusal = refusal(service.foreign, endpoints: [endpoint]) { throw refusal }
            let port = try port(of: service)
            let kind = service.protocolAnnotation ?? (port.isHTTP2 ? "h2c" : port.appProtocol == "tcp" ? "tcp" : "http")
            guard ["http", "h2c", "grpc", "tcp"].contains(kind) else {
                throw Complaint("InvalidAnnotation", "\(config.className)/protocol: \"\(kind)\" is not http, h2c, grpc or tcp")
            }
            let publicPort = service.publicPortAnnotation
            if let publicPort, kind != "tcp" || PortWish(publicPort) == nil {
                throw Complaint("InvalidAnnotation", "\(config.className)/public-port: must be a number or any, and needs the protocol tcp")
            }
            let found = try Destinations(
                service, port: port, slices: cluster.slices(of: service), kind: kind, allowsExternal: config.allowsExternal,
                headlessMax: Destinations.listenersMax)
            // With a cluster IP, the listener and its tunnel stay while pods come and go.
            let addresses = found.serviceAddress.map { [$0] } ?? found.addresses
            try listen(
                addresses.map { Plan.Listener(endpoint: endpoint, address: $0, isTCP: kind == "tcp", publicPort: publicPort) },
                in: key.namespace)
            if found.serviceAddress != nil, kind != "tcp" {
                let rule = IngressRoutes.Rule(rank: .defaultBackend, addresses: found.addresses, isSticky: found.isSticky)
                _ = tables[endpoint, default: IngressRoutes.Builder(host: nil)].add([rule], of: key)
            }
            plan.outcomes[key] = Plan.Outcome(endpoints: [endpoint], complaints: found.notices + service.foreign.notices)
        } catch {
            plan.outcomes[key] = Plan.Outcome(complaints: [Complaint(error.reason, held + error.message)])
        }
    }

    /// Never guesses among several ports: the wrong one could be for administrators.
    private func port(of service: ServiceObject) throws(Complaint) -> ServiceObject.Port {
        if let text = service.portAnnotation { return try service.port(text) }
        if let port = service.ports.first(where: { $0.name == "http" || service.ports.count == 1 }) { return port }
        throw Complaint(
            "PortNotFound",
            "the Service has \(service.ports.count) TCP ports and none is named http; choose one with the annotation \(config.className)/port"
        )
    }

    // MARK: Ingresses

    private mutating func add(_ ingress: IngressObject) {
        let key = ingress.metadata.key
        let shared = ingress.hostlessCount
        let ruleCount = ruleCounts[key.namespace, default: 0] + ingress.paths.count + shared * min(ingress.hosts.count, Self.hostsMax)
        guard ruleCount <= Self.namespaceRulesMax else {
            let message =
                "the namespace would have more than \(Self.namespaceRulesMax) paths; a path without a host counts once for each host"
            plan.outcomes[key] = Plan.Outcome(complaints: [Complaint("TooManyPaths", message)])
            return
        }
        ruleCounts[key.namespace] = ruleCount
        var outcome = Plan.Outcome()
        let rules = IngressRules(ingress, in: cluster, allowsExternal: config.allowsExternal)
        outcome.complaints = ingress.ignored + rules.complaints
        if ingress.hosts.count > Self.hostsMax {
            outcome.complaints.append(Complaint("TooManyHosts", "only the first \(Self.hostsMax) hosts are served; split the Ingress"))
        }
        let hosts: [String?] = Array(ingress.hosts.prefix(Self.hostsMax)) + (ingress.hasOwnEndpoint ? [nil] : [])
        for host in hosts {
            do throws(Complaint) {
                let endpoint = try open(host, for: ingress)
                outcome.endpoints.append(endpoint)
                if host == nil { ownHosts[endpoint] = hosts.compactMap(\.self) }
                if let host, ClaimName.hostName(host) == nil {
                    let message = "\(host) can't be claimed; the server needs a route from it to the endpoint \(endpoint)"
                    outcome.complaints.append(Complaint("HostNotClaimed", message, isNotice: true))
                }
                outcome.complaints += tables[endpoint, default: IngressRoutes.Builder(host: host)].add(rules.rules(for: host), of: key)
            } catch {
                outcome.complaints.append(error)
            }
        }
        outcome.complaints = rules.guardedBackends.compactMap { refusal($0, endpoints: outcome.endpoints) } + outcome.complaints
        if let refusal = refusal(ingress.foreign, endpoints: outcome.endpoints) {
            outcome.complaints.insert(refusal, at: 0)
            outcome.unsupported = ingress.foreign.statusNames
        } else {
            outcome.complaints += ingress.foreign.notices
        }
        outcome.held = Set(outcome.endpoints)
        plan.outcomes[key] = outcome
    }

    /// Builds the routes. Each host is served by one endpoint only.
    private mutating func finishRoutes() {
        plan.routes = tables.mapValues { $0.routes }
        for host in plan.listeners.compactMap(\.host) {
            plan.routes[names.name(ofHost: "*" + host.drop { $0 != "." })]?.excluded.insert(Array(host.utf8))
        }
        for (endpoint, hosts) in ownHosts { plan.routes[endpoint]?.excluded = Set(hosts.map { Array($0.utf8) }) }
    }

    /// Returns the endpoint for a host, or the Ingress's own endpoint. Ingresses share a host only within one namespace.
    private mutating func open(_ host: String?, for ingress: IngressObject) throws(Complaint) -> String {
        let key = ingress.metadata.key
        let endpoint: String
        if let host {
            // A claim beats the first label at the server, so this host could take the traffic of a Service.
            let label = String(host.prefix { $0 != "." })
            if let namespace = defaultNames[label], namespace != key.namespace {
                throw Complaint("HostTaken", "host \(host) starts with the name of an endpoint of the namespace \(namespace)")
            }
            endpoint = names.name(ofHost: host)
            if let owner = holders[endpoint] ?? owners[endpoint], owner.namespace != key.namespace {
                throw Complaint("HostTaken", "host \(host) belongs to \(owner); only Ingresses in one namespace can share a host")
            }
            if owners[endpoint] != nil { return endpoint }
        } else {
            endpoint = try names.name(of: key, annotation: ingress.endpointAnnotation)
            try take(endpoint, for: key)
        }
        try listen([Plan.Listener(endpoint: endpoint, host: host.flatMap(ClaimName.hostName))], in: key.namespace)
        owners[endpoint] = key
        return endpoint
    }
}

extension KubernetesConfig {
    fileprivate var hasSeveralNamespaces: Bool { namespaces.count > 1 || namespaces == [Self.allNamespaces] }
}
