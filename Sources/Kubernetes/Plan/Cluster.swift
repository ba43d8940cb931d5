// The watched objects at one moment. Pure.

internal import PikoBase

/// Why an object, or a part of it, is not served. It becomes an Event.
struct Complaint: Error, Hashable {
    /// One word in camel case, as Kubernetes wants it.
    var reason: String
    var message: String
    /// Whether it only informs. The controller has done all it can, and the object may work.
    var isNotice: Bool
    /// Whether its Event has the type Warning.
    var isWarning: Bool

    init(_ reason: String, _ message: String, isNotice: Bool = false) {
        self.isNotice = isNotice
        isWarning = !isNotice
        self.reason = reason
        self.message = String(VisibleText.escaping(message).unicodeScalars.prefix(Self.lengthMax))
    }

    /// The object is served, but not as its author expects.
    static func ignored(_ reason: String, _ message: String) -> Complaint {
        var complaint = Complaint(reason, message, isNotice: true)
        complaint.isWarning = true
        return complaint
    }

    static let lengthMax = 900
    static let namesMax = 8

    /// Names for a message. The list is short enough to leave room for advice.
    static func list(_ names: [String]) -> String {
        var shown: [Substring] = []
        for name in names.prefix(namesMax) where shown.joined().count < 200 { shown.append(name.prefix(80)) }
        return shown.joined(separator: ", ") + (shown.count < names.count ? ", ..." : "")
    }
}

/// Everything that the watches know.
struct Cluster: Equatable {
    let services: [ObjectKey: ServiceObject]
    let ingresses: [ObjectKey: IngressObject]
    /// By the key of their Service.
    private let slices: [ObjectKey: [SliceObject]]

    init(services: [ServiceObject], ingresses: [IngressObject], slices: [SliceObject], classes: [IngressClassObject] = []) {
        let classes = Dictionary(classes.map { ($0.metadata.key.name, $0) }) { first, _ in first }
        self.services = Dictionary(services.map { ($0.metadata.key, $0) }) { first, _ in first }
        self.ingresses = Dictionary(ingresses.map { ($0.metadata.key, $0.assigned(by: classes)) }) { first, _ in first }
        self.slices = Dictionary(grouping: slices) { ObjectKey(kind: .service, namespace: $0.metadata.key.namespace, name: $0.serviceName) }
    }

    /// Only what the plan depends on. Most changes in a cluster leave it equal.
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

    func slices(of service: ServiceObject) -> [SliceObject] { slices[service.metadata.key] ?? [] }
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
    var needsTLS: Bool {
        appProtocol.isEmpty ? name == "https" : ["https", "tls", "grpcs", "kubernetes.io/wss"].contains(appProtocol.lowercased())
    }
}
