// What all watched objects have in common. Each kind keeps only the fields that the controller uses, so large objects cost no memory.

internal import PikoJSON
internal import PikoTelemetry

/// The kinds of object that the controller watches.
enum ObjectKind: String, CaseIterable {
    case service = "Service"
    case ingress = "Ingress"
    case slice = "EndpointSlice"

    var apiVersion: String {
        switch self {
        case .service: "v1"
        case .ingress: "networking.k8s.io/v1"
        case .slice: "discovery.k8s.io/v1"
        }
    }

    var resource: String {
        switch self {
        case .service: "services"
        case .ingress: "ingresses"
        case .slice: "endpointslices"
        }
    }

    /// The path of all such objects in a namespace, or in the cluster.
    func path(in namespace: String?) -> String {
        "\(self == .service ? "/api" : "/apis")/\(apiVersion)\(namespace.map { "/namespaces/\(URLText.escaping($0))" } ?? "")/\(resource)"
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
        guard let metadata = object["metadata"], let name = metadata["name"]?.string, let namespace = metadata["namespace"]?.string else {
            return nil
        }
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
    var metadata: Metadata { get }

    /// `className` is the prefix of the controller's label and annotations.
    init(_ metadata: Metadata, _ object: JSONValue, className: String)
}

extension ClusterObject {
    static var labelSelector: String { "" }
}

extension JSONValue {
    /// The elements of a member that is an array; none if it is missing.
    func items(_ name: String) -> [JSONValue] { self[name]?.array ?? [] }

    /// A label or an annotation of an object. Overlong values are cut, which leaves them invalid.
    func mark(_ section: String, _ name: String) -> String? {
        self["metadata"]?[section]?[name]?.string.map { String(decoding: $0.utf8.prefix(100), as: UTF8.self) }
    }

    var port: UInt16? { integer.flatMap { $0 > 0 ? UInt16(exactly: $0) : nil } }
}

/// Text as a part of a URL.
enum URLText {
    static func escaping(_ text: String) -> String {
        text.utf8.map { byte in
            let isPlain = (97...122).contains(byte | 0x20) || (48...57).contains(byte) || "-._".utf8.contains(byte)
            return isPlain ? String(UnicodeScalar(byte)) : (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }
}
