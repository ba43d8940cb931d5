// An Ingress, with its rules flattened into one list.

internal import PikoJSON
internal import PikoTelemetry
internal import PikoText

/// What the controller knows of an Ingress.
struct IngressObject: ClusterObject {
    struct Backend: Hashable {
        /// Nil for a backend that is a resource instead of a Service.
        var service: String?
        /// A number or a name.
        var port: String

        init(_ backend: JSONValue?) {
            service = backend?["service"]?["name"]?.string
            let port = backend?["service"]?["port"]
            self.port = port?["number"]?.port.map { String($0) } ?? port?["name"]?.string ?? ""
        }
    }

    struct Path: Equatable {
        /// Empty: every host.
        var host: String
        var text: String
        var isExact: Bool
        var isImplementationSpecific: Bool
        var backend: Backend
    }

    static let kind = ObjectKind.ingress

    var metadata: Metadata
    var className: String?
    /// Whether this controller serves it. The class's name decides, unless there is an IngressClass.
    var isOurs: Bool
    /// Whether its status shows that another controller serves it.
    var isServedElsewhere = false
    /// Why its class keeps it from being served, if its author may expect otherwise.
    var refusal: Complaint?
    var ignored: [Complaint]
    var foreign: ForeignRequests
    var endpointAnnotation: String?
    /// In the order of the rules, without repeats. A rule may name a host and no paths.
    var hosts: [String] = []
    var paths: [Path] = []
    var defaultBackend: Backend?
    var serviceNames: Set<String> = []
    /// The addresses in its status, as the API has them now.
    var status: ObjectStatus
    /// The endpoints that its status records.
    var heldEndpoints: Set<String>
    /// Whether its status says that a Piko controller refuses it. Those of other classes may have the same address.
    private let hasRefusalRecord: Bool

    /// How many of its rules apply to any host.
    var hostlessCount: Int { paths.count(where: \.host.isEmpty) + (defaultBackend == nil ? 0 : 1) }
    /// Whether those rules also form an endpoint. Beside hosts it is a second way in, which their rules at the server don't guard.
    var hasOwnEndpoint: Bool { hostlessCount > 0 && (hosts.isEmpty || endpointAnnotation != nil) }
    /// Whether it asks for something that the controller can't do. It then only holds its paths.
    var isUnsupported: Bool { foreign.isRefused }

    init(_ metadata: Metadata, _ object: JSONValue, className: String) {
        self.metadata = metadata
        let spec = object["spec"] ?? .null
        self.className = spec["ingressClassName"]?.string ?? object.mark("annotations", "kubernetes.io/ingress.class")
        isOurs = self.className == className
        ignored = IgnoredFields.ofIngress(object, className: className)
        foreign = ForeignRequests(object, as: .ingress, className: className)
        let entries = object["status"]?["loadBalancer"]?.items("ingress") ?? []
        let addresses = entries.compactMap { ($0["hostname"] ?? $0["ip"])?.string }
        let notes = entries.flatMap { $0.items("ports") }.compactMap { $0["error"]?.string }
        func noted(_ prefix: String) -> Set<String> {
            Set(notes.filter { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) })
        }
        heldEndpoints = noted(ObjectStatus.heldPrefix(className))
        let unsupported = noted(ObjectStatus.unsupportedPrefix(className))
        hasRefusalRecord = notes.contains { $0.contains(ObjectStatus.unsupportedPrefix("")) }
        status = addresses.isEmpty ? .empty : .address(addresses.joined(separator: ","), held: heldEndpoints, unsupported: unsupported)
        endpointAnnotation = object.mark("annotations", "\(className)/endpoint")
        defaultBackend = spec["defaultBackend"].map { Backend($0) }
        var seen: Set<String> = [""]
        for rule in spec.items("rules") {
            let host = rule["host"]?.string ?? ""
            if seen.insert(host).inserted { hosts.append(host) }
            paths += (rule["http"]?.items("paths") ?? []).map { path in
                Path(
                    host: host, text: path["path"]?.string ?? "", isExact: path["pathType"]?.string == "Exact",
                    isImplementationSpecific: path["pathType"]?.string == "ImplementationSpecific", backend: Backend(path["backend"]))
            }
        }
        serviceNames = Set((paths.map(\.backend.service) + [defaultBackend?.service]).compactMap { $0 })
    }

    /// The Ingress with what its status says about who serves it.
    func judgedByStatus(ownAddress: String) -> IngressObject {
        var copy = self
        let isOurStatus = status.isFromController(at: ownAddress)
        copy.isServedElsewhere = status != .empty && !isOurStatus
        copy.foreign.isPublished = isOurStatus && !hasRefusalRecord
        return copy
    }

    /// The Ingress with what its IngressClass says. `classes` are by name.
    func assigned(by classes: [String: IngressClassObject]) -> IngressObject {
        guard let className, let found = classes[className] else { return self }
        var copy = self
        copy.isOurs = found.isOurs
        if isOurs, !found.isOurs {
            copy.refusal = Complaint("ForeignClass", "Piko does not serve this Ingress: IngressClass \(className) names another controller")
        } else if found.isAmbiguous, found.isFromHelm || isServedElsewhere {
            // That controller may lead to a private server, and this one to a public server.
            copy.isOurs = false
            copy.refusal = Complaint(
                "AmbiguousClass",
                """
                the controller of the class piko does not serve this Ingress, because it may belong to another one; \
                annotate IngressClass \(className) with piko/class=piko or piko/class=\(className)
                """)
        }
        if found.hasParameters {
            copy.ignored.append(.ignored("ParametersIgnored", "the parameters of IngressClass \(className) have no effect; remove them"))
        }
        return copy
    }
}
