// The watched objects at one moment, and the addresses at which their Services are reached. Pure.

internal import PikoBase
internal import PikoConfig

/// Why an object, or a part of it, is not served. It becomes an Event.
struct Complaint: Error, Hashable {
    /// One word in camel case, as Kubernetes wants it.
    var reason: String
    var message: String
    /// Whether it only informs. The controller has done all it can, and the object may work.
    var isNotice: Bool

    init(_ reason: String, _ message: String, isNotice: Bool = false) {
        self.isNotice = isNotice
        self.reason = reason
        self.message = String(VisibleText.escaping(message).unicodeScalars.prefix(900))
    }
}

/// Everything that the watches know.
struct Cluster: Equatable {
    /// The most pods of one headless Service that get traffic.
    static let podsMax = 32

    let services: [ObjectKey: ServiceObject]
    let ingresses: [ObjectKey: IngressObject]
    /// By the key of their Service.
    private let slices: [ObjectKey: [SliceObject]]

    init(services: [ServiceObject], ingresses: [IngressObject], slices: [SliceObject]) {
        self.services = Dictionary(services.map { ($0.metadata.key, $0) }) { first, _ in first }
        self.ingresses = Dictionary(ingresses.map { ($0.metadata.key, $0) }) { first, _ in first }
        self.slices = Dictionary(grouping: slices) { ObjectKey(kind: .service, namespace: $0.metadata.key.namespace, name: $0.serviceName) }
    }

    /// Only what the plan depends on. Most changes in a cluster, including the controller's own writes, leave it equal.
    var planned: Cluster {
        var ingresses = ingresses.values.filter(\.isOurs)
        let backends = Set(
            ingresses.flatMap { one in one.serviceNames.map { ObjectKey(kind: .service, namespace: one.metadata.key.namespace, name: $0) } }
        )
        var services = services.values.filter { $0.label != nil || backends.contains($0.metadata.key) }
        var slices = services.flatMap { self.slices[$0.metadata.key] ?? [] }.sorted { $0.metadata.isOlder(than: $1.metadata) }
        for index in ingresses.indices {
            ingresses[index].metadata.version = ""
            ingresses[index].status = .empty
        }
        for index in services.indices {
            services[index].metadata.version = ""
            services[index].status = .empty
        }
        for index in slices.indices { slices[index].metadata.version = "" }
        return Cluster(services: services, ingresses: ingresses, slices: slices)
    }

    /// Where a port of a Service is reached: one address, or one for each ready pod of a headless Service.
    func addresses(
        of service: ServiceObject, port: ServiceObject.Port, isHTTP2: Bool, allowsExternal: Bool
    ) throws(Complaint) -> [ServiceAddress] {
        let name = service.metadata.key.name
        if !allowsExternal, service.externalName != nil || !service.hasSelector {
            let kind = service.externalName == nil ? "has no selector" : "is of type ExternalName"
            throw Complaint(
                "ExternalService", "Service \(name) \(kind), so it can lead outside the cluster; set allow_external to permit that")
        }
        let places: [(host: String, port: UInt16)]
        if let host = service.externalName ?? service.clusterIP {
            places = [(host, port.number)]
        } else {
            var slices = (slices[service.metadata.key] ?? []).filter { ($0.isFromSelector || allowsExternal) && !$0.readyAddresses.isEmpty }
            // With two address families, each pod is listed twice.
            if slices.contains(where: \.isIPv4) { slices.removeAll { !$0.isIPv4 } }
            places = slices.flatMap { slice in
                slice.ports[port.name].map { number in slice.readyAddresses.map { (host: $0, port: number) } } ?? []
            }
            if places.isEmpty { throw Complaint("NoReadyPods", "headless Service \(name) has no ready pod with port \(port.number)") }
        }
        let texts = Set(places.map { "\(isHTTP2 ? "h2c://" : "")\($0.host.contains(":") ? "[\($0.host)]" : $0.host):\($0.port)" })
        let addresses = texts.sorted().prefix(Self.podsMax).compactMap { try? ServiceAddress(settingText: $0) }.filter {
            $0.unixSocket == nil
        }
        if addresses.isEmpty { throw Complaint("InvalidAddress", "Service \(name) has no valid address") }
        return addresses
    }
}

extension ServiceObject {
    /// The port with this name or number.
    func port(_ text: String) throws(Complaint) -> Port {
        if let port = ports.first(where: { ($0.name == text && !text.isEmpty) || String($0.number) == text }) { return port }
        // An ExternalName Service needs no list of ports.
        if externalName != nil, let number = UInt16(text), number > 0 { return Port(name: "", number: number, appProtocol: "") }
        throw Complaint("PortNotFound", "Service \(metadata.key.name) has no TCP port \"\(text)\"")
    }
}

extension ServiceObject.Port {
    var isHTTP2: Bool { ["kubernetes.io/h2c", "h2c", "grpc"].contains(appProtocol) }
}
