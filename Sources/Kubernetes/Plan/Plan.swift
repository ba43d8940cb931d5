// From the cluster's objects to listeners, routes and complaints. Pure, and the same in every replica: the oldest object wins each conflict.

internal import PikoBase
internal import PikoConfig

/// What the controller serves.
struct Plan: Equatable {
    /// One tunnel group at the server.
    struct Listener: Equatable {
        var endpoint: String
        /// Nil: the endpoint's routes choose the address.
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

    private let cluster: Cluster
    private let config: KubernetesConfig
    private let names: EndpointNames
    private var plan = Plan()
    /// The object that took each endpoint first.
    private var owners: [String: ObjectKey] = [:]
    private var tables: [String: IngressRoutes.Builder] = [:]

    static func plan(_ cluster: Cluster, _ config: KubernetesConfig) -> Plan {
        var planner = Planner(cluster, config)
        let services = cluster.services.values.filter { $0.label != nil && $0.label != "false" }.sorted {
            $0.metadata.isOlder(than: $1.metadata)
        }
        var ingresses = cluster.ingresses.filter(\.isOurs).sorted { $0.metadata.isOlder(than: $1.metadata) }[...]
        for service in services {
            while let ingress = ingresses.first, ingress.metadata.isOlder(than: service.metadata) { planner.add(ingresses.removeFirst()) }
            planner.add(service)
        }
        for ingress in ingresses { planner.add(ingress) }
        planner.plan.routes = planner.tables.mapValues { $0.routes }
        return planner.plan
    }

    private init(_ cluster: Cluster, _ config: KubernetesConfig) {
        self.cluster = cluster
        self.config = config
        names = EndpointNames(prefix: config.endpointPrefix, className: config.className)
    }

    private mutating func take(_ endpoint: String, for key: ObjectKey) throws(Complaint) {
        if let owner = owners[endpoint] {
            throw Complaint(
                "EndpointTaken",
                "endpoint \(endpoint) belongs to the older \(owner); choose another name with the annotation \(config.className)/endpoint")
        }
        owners[endpoint] = key
    }

    private mutating func listen(_ listeners: [Plan.Listener]) throws(Complaint) {
        guard plan.listeners.count + listeners.count <= Self.listenersMax else {
            throw Complaint(
                "TooManyListeners", "the controller already has \(Self.listenersMax) listeners; run another one with its own class")
        }
        plan.listeners += listeners
    }

    // MARK: Services

    private mutating func add(_ service: ServiceObject) {
        let key = service.metadata.key
        do throws(Complaint) {
            guard service.label == "true" else {
                throw Complaint("InvalidLabel", "\(config.className)/expose: \"\(service.label ?? "")\" is neither true nor false")
            }
            let endpoint = try names.name(of: key, annotation: service.endpointAnnotation)
            // A Service keeps its name while it is broken, so that its clients never reach another team's Service.
            try take(endpoint, for: key)
            let port = try port(of: service)
            let kind = service.protocolAnnotation ?? (port.isHTTP2 ? "h2c" : port.appProtocol == "tcp" ? "tcp" : "http")
            guard ["http", "h2c", "grpc", "tcp"].contains(kind) else {
                throw Complaint("InvalidAnnotation", "\(config.className)/protocol: \"\(kind)\" is not http, h2c, grpc or tcp")
            }
            let publicPort = service.publicPortAnnotation
            if let publicPort, kind != "tcp" || PortWish(publicPort) == nil {
                throw Complaint("InvalidAnnotation", "\(config.className)/public-port: must be a number or any, and needs the protocol tcp")
            }
            let addresses = try cluster.addresses(
                of: service, port: port, isHTTP2: kind == "h2c" || kind == "grpc", allowsExternal: config.allowsExternal)
            try listen(addresses.map { Plan.Listener(endpoint: endpoint, address: $0, isTCP: kind == "tcp", publicPort: publicPort) })
            plan.outcomes[key] = Plan.Outcome(endpoints: [endpoint])
        } catch {
            plan.outcomes[key] = Plan.Outcome(complaints: [error])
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
        var outcome = Plan.Outcome()
        let rules = IngressRules(ingress, in: cluster, allowsExternal: config.allowsExternal)
        outcome.complaints = rules.complaints
        let servesAnyHost = ingress.defaultBackend != nil || ingress.paths.contains { $0.host.isEmpty }
        if ingress.hosts.count > Self.hostsMax {
            outcome.complaints.append(Complaint("TooManyHosts", "only the first \(Self.hostsMax) hosts are served; split the Ingress"))
        }
        let hosts: [String?] = Array(ingress.hosts.prefix(Self.hostsMax)) + (servesAnyHost ? [nil] : [])
        for host in hosts {
            do throws(Complaint) {
                let endpoint = try open(host, for: ingress)
                outcome.endpoints.append(endpoint)
                if let host, ClaimName.hostName(host) == nil {
                    let message = "\(host) can't be claimed; the server needs a route from it to the endpoint \(endpoint)"
                    outcome.complaints.append(Complaint("HostNotClaimed", message, isNotice: true))
                }
                outcome.complaints += tables[endpoint, default: IngressRoutes.Builder(host: host)].add(rules.rules(for: host), of: key)
            } catch {
                outcome.complaints.append(error)
            }
        }
        plan.outcomes[key] = outcome
    }

    /// Returns the endpoint for a host, or the Ingress's own endpoint. Ingresses share a host only within one namespace.
    private mutating func open(_ host: String?, for ingress: IngressObject) throws(Complaint) -> String {
        let key = ingress.metadata.key
        let endpoint: String
        if let host {
            endpoint = names.name(ofHost: host)
            if let owner = owners[endpoint] {
                guard owner.namespace == key.namespace else {
                    throw Complaint(
                        "HostTaken", "host \(host) belongs to the older \(owner); only Ingresses in one namespace can share a host")
                }
                return endpoint
            }
        } else {
            endpoint = try names.name(of: key, annotation: ingress.endpointAnnotation)
            try take(endpoint, for: key)
        }
        try listen([Plan.Listener(endpoint: endpoint, host: host.flatMap(ClaimName.hostName))])
        owners[endpoint] = key
        return endpoint
    }
}
