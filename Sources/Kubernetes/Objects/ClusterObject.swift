// What all watched objects have in common. Each kind keeps only the fields that the controller uses, so large objects cost no memory.

internal import PikoJSON
internal import PikoTelemetry
internal import PikoText

/// The kinds of object that the controller watches.
enum ObjectKind: String, CaseIterable {
    case service = "Service"
    case ingress = "Ingress"
    case slice = "EndpointSlice"
    case ingressClass = "IngressClass"

    var apiVersion: String {
        switch self {
        case .service: "v1"
        case .ingress, .ingressClass: "networking.k8s.io/v1"
        case .slice: "discovery.k8s.io/v1"
        }
    }

    var resource: String {
        switch self {
        case .service: "services"
        case .ingress: "ingresses"
        case .slice: "endpointslices"
        case .ingressClass: "ingressclasses"
        }
    }

    /// The path of all such objects in a namespace, or in the cluster.
    func path(in namespace: String?) -> String {
        "\(self == .service ? "/api" : "/apis")/\(apiVersion)\(namespace.map { "/namespaces/\(PercentText.encode($0))" } ?? "")/\(resource)"
    }
}

/// Names one object.
struct ObjectKey: Hashable, CustomStringConvertible {
    var kind: ObjectKind
    var namespace: String
    var name: String

    var description: String { "\(kind.rawValue) \(namespace)/\(name)" }
}

/// An object's identity and age.
struct Metadata: Equatable {
    var key: ObjectKey
    var uid: String
    /// RFC 3339 in UTC, so that the order of the texts is the order in time.
    var created: String
    var version: String

    init?(_ kind: ObjectKind, _ object: JSONValue) {
        guard let metadata = object["metadata"], let name = metadata["name"]?.string,
            let namespace = kind == .ingressClass ? "" : metadata["namespace"]?.string
        else { return nil }
        key = ObjectKey(kind: kind, namespace: namespace, name: name)
        uid = metadata["uid"]?.string ?? ""
        created = metadata["creationTimestamp"]?.string ?? ""
        version = metadata["resourceVersion"]?.string ?? ""
    }

    /// Timestamps have whole seconds. Names break ties, so that all replicas agree.
    func isOlder(than other: Metadata) -> Bool {
        (created, key.namespace, key.name, key.kind.rawValue) < (
            other.created, other.key.namespace, other.key.name, other.key.kind.rawValue
        )
    }
}

/// An object that can be listed and watched.
protocol ClusterObject: Equatable {
    static var kind: ObjectKind { get }
    /// Empty: all objects.
    static var labelSelector: String { get }
    /// Whether the controller does without these objects if it may not read them.
    static var isOptional: Bool { get }
    /// The most objects in one page of a list.
    static var pageSize: Int { get }
    var metadata: Metadata { get }

    /// `className` is the prefix of the controller's label and annotations.
    init(_ metadata: Metadata, _ object: JSONValue, className: String)
}

extension ClusterObject {
    static var labelSelector: String { "" }
    static var isOptional: Bool { false }
    static var pageSize: Int { 200 }
}

extension JSONValue {
    /// A label or an annotation of an object. Overlong values are cut, which leaves them invalid.
    func mark(_ section: String, _ name: String) -> String? {
        self["metadata"]?[section]?[name]?.string.map { String(decoding: $0.utf8.prefix(100), as: UTF8.self) }
    }

    /// In alphabetical order.
    var annotationNames: [String] {
        guard case .object(let members)? = self["metadata"]?["annotations"] else { return [] }
        return members.map(\.name).sorted()
    }

    var port: UInt16? { integer.flatMap { $0 > 0 ? UInt16(exactly: $0) : nil } }
}
