// A Service, and the EndpointSlices that name its pods.

internal import PikoJSON
internal import PikoTelemetry

/// What the controller knows of a Service.
struct ServiceObject: ClusterObject {
    struct Port: Equatable {
        var name: String
        var number: UInt16
        var appProtocol: String
    }

    static let kind = ObjectKind.service

    var metadata: Metadata
    /// The value of the label `piko/expose`.
    var label: String?
    var endpointAnnotation: String?
    var portAnnotation: String?
    var protocolAnnotation: String?
    var publicPortAnnotation: String?
    var balanceAnnotation: String?
    /// Whether Kubernetes or a service mesh must choose the pod.
    var needsClusterIP: Bool
    /// Whether each visitor must keep one pod.
    var isSticky: Bool
    var ignored: [Complaint]
    /// For the Service's own endpoint.
    var foreign: ForeignRequests
    /// For the Ingresses that lead to it.
    var foreignAsBackend: ForeignRequests
    /// Only those for TCP.
    var ports: [Port]
    /// Nil for a headless or an ExternalName Service.
    var clusterIP: String?
    var externalName: String?
    var hasSelector: Bool
    /// The controller's condition, as the API has it now.
    var status: ObjectStatus
    /// The endpoint that the condition names. Users can't write a status, so it proves that the Service had the name first.
    var heldEndpoint: String?

    init(_ metadata: Metadata, _ object: JSONValue, className: String) {
        self.metadata = metadata
        label = object.mark("labels", "\(className)/expose")
        endpointAnnotation = object.mark("annotations", "\(className)/endpoint")
        portAnnotation = object.mark("annotations", "\(className)/port")
        protocolAnnotation = object.mark("annotations", "\(className)/protocol")
        publicPortAnnotation = object.mark("annotations", "\(className)/public-port")
        let balance = object.mark("annotations", "\(className)/balance")
        balanceAnnotation = balance
        ignored = IgnoredFields.ofService(object, className: className)
        foreign = ForeignRequests(object, as: .labelledService, className: className)
        foreignAsBackend = ForeignRequests(object, as: .backend(service: metadata.key.name), className: className)
        let spec = object["spec"] ?? .null
        needsClusterIP = balance == "cluster-ip" || spec["internalTrafficPolicy"]?.string == "Local"
        isSticky = spec["sessionAffinity"]?.string == "ClientIP"
        ports = spec.items("ports").compactMap { port in
            guard port["protocol"]?.string ?? "TCP" == "TCP", let number = port["port"]?.port else { return nil }
            return Port(name: port["name"]?.string ?? "", number: number, appProtocol: port["appProtocol"]?.string ?? "")
        }
        clusterIP = spec["clusterIP"]?.string.flatMap { $0 == "None" || $0.isEmpty ? nil : $0 }
        externalName = spec["type"]?.string == "ExternalName" ? spec["externalName"]?.string ?? "" : nil
        hasSelector = if case .object(let members)? = spec["selector"] { !members.isEmpty } else { false }
        let type = ObjectStatus.conditionType(className)
        let condition = object["status"]?.items("conditions").first { $0["type"]?.string == type }
        status = condition.map { .condition(reason: $0["reason"]?.string ?? "", message: $0["message"]?.string ?? "") } ?? .empty
        heldEndpoint = status.endpoint
    }
}

/// Some of the pods of a Service.
struct SliceObject: ClusterObject {
    static let kind = ObjectKind.slice
    static let labelSelector = "kubernetes.io/service-name"
    /// A slice describes up to 100 pods.
    static let pageSize = 50

    var metadata: Metadata
    var serviceName: String
    /// Whether Kubernetes made it from the Service's selector. Any other slice can hold any address.
    var isFromSelector: Bool
    var addressType: String
    /// False while its watch is down.
    var isCurrent = true
    /// The pods' port for each port name of the Service.
    var ports: [String: UInt16] = [:]
    var readyAddresses: [String]

    init(_ metadata: Metadata, _ object: JSONValue, className: String) {
        self.metadata = metadata
        serviceName = object.mark("labels", "kubernetes.io/service-name") ?? ""
        isFromSelector = object.mark("labels", "endpointslice.kubernetes.io/managed-by") == "endpointslice-controller.k8s.io"
        addressType = object["addressType"]?.string ?? ""
        for port in object.items("ports") { ports[port["name"]?.string ?? ""] = port["port"]?.port }
        // A missing condition counts as ready.
        readyAddresses = object.items("endpoints").filter { $0["conditions"]?["ready"] != .bool(false) }
            .compactMap { $0.items("addresses").first?.string }
    }
}
