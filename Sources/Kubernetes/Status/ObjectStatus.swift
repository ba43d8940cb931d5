// What the controller writes about an object, and the requests that write it. Pure.

internal import PikoBase
internal import PikoJSON
internal import PikoMemory
internal import PikoTelemetry
internal import PikoText
internal import PikoWire

/// The controller's part of an object's status.
enum ObjectStatus: Equatable {
    case empty
    /// Of a Service. The condition is true if the reason is `connected`.
    case condition(reason: String, message: String)
    /// Of an Ingress, with the endpoints that it holds and the annotations that keep it from being served.
    case address(String, held: Set<String> = [], unsupported: Set<String> = [])

    static let connected = "Connected"
    static let notConnected = "NotConnected"

    /// The endpoint of a condition whose message starts with "endpoint NAME".
    var endpoint: String? {
        guard case .condition(_, let message) = self, message.hasPrefix("endpoint ") else { return nil }
        return String(message.dropFirst("endpoint ".count).prefix { $0 != " " && $0 != ":" })
    }

    var held: Set<String> { if case .address(_, let held, _) = self { held } else { [] } }
    var unsupported: Set<String> { if case .address(_, _, let names) = self { names } else { [] } }
    /// Whether an Ingress's status has records that only this controller writes.
    var hasRecords: Bool { !held.isEmpty || !unsupported.isEmpty }

    /// Whether this controller wrote an Ingress's status. Its records prove that even after its address has changed.
    func isFromController(at ownAddress: String) -> Bool {
        guard case .address(let address, _, _) = self else { return false }
        return address == ownAddress || hasRecords
    }

    /// Starts the record of a held endpoint. The record is a port's `error`, because an Ingress's status has no other field for text.
    static func heldPrefix(_ className: String) -> String { "\(className)/Holds." }
    static func unsupportedPrefix(_ className: String) -> String { "\(className)/Unsupported." }

    static func conditionType(_ className: String) -> String { "\(className)/Exposed" }
}

/// One change to make through the API.
struct Write: Equatable {
    enum Content: Equatable {
        case status(ObjectStatus)
        /// All replicas derive the same name, so the API keeps one Event and refuses the others.
        case event(name: String, Complaint)
    }

    var object: Metadata
    var content: Content

    /// `time` is the current time in RFC 3339.
    func request(className: String, time: String) -> APIRequest {
        let key = object.key
        switch content {
        case .status(let status):
            // With the version, a replica that is behind cannot overwrite a newer status.
            let body = Self.object(["metadata": Self.texts(["resourceVersion": object.version]), "status": patch(status, className, time)])
            return APIRequest(
                method: .patch, target: "\(key.kind.path(in: key.namespace))/\(PercentText.encode(key.name))/status",
                contentType: "application/strategic-merge-patch+json", body: body.documentBytes)
        case .event(let name, let complaint):
            let involved = Self.texts([
                "apiVersion": key.kind.apiVersion, "kind": key.kind.rawValue, "namespace": key.namespace, "name": key.name,
                "uid": object.uid,
            ])
            let body = Self.object([
                "metadata": Self.texts(["name": name]), "involvedObject": involved,
                "type": .string(complaint.isWarning ? "Warning" : "Normal"),
                "reason": .string(complaint.reason), "message": .string(complaint.message),
                "source": Self.texts(["component": "piko-kubernetes"]),
                "firstTimestamp": .string(time), "lastTimestamp": .string(time), "count": .integer(1),
            ])
            return APIRequest(
                method: .post, target: "/api/v1/namespaces/\(PercentText.encode(key.namespace))/events", body: body.documentBytes)
        }
    }

    private func patch(_ status: ObjectStatus, _ className: String, _ time: String) -> JSONValue {
        let type = ObjectStatus.conditionType(className)
        switch status {
        case .empty where object.key.kind == .service:
            return Self.object(["conditions": .array([Self.texts(["type": type, "$patch": "delete"])])])
        case .empty:
            return Self.object(["loadBalancer": Self.object(["ingress": .null])])
        case .condition(let reason, let message):
            let truth = reason == ObjectStatus.connected ? "True" : "False"
            return Self.object([
                "conditions": .array([
                    Self.texts(["type": type, "status": truth, "reason": reason, "message": message, "lastTransitionTime": time])
                ])
            ])
        case .address(let address, let held, let unsupported):
            var records = held.map { ObjectStatus.heldPrefix(className) + $0 }
            records += unsupported.map { ObjectStatus.unsupportedPrefix(className) + $0 }
            let ports = records.sorted().map { Self.object(["port": .integer(443), "protocol": .string("TCP"), "error": .string($0)]) }
            let name = JSONMember(IPAddress(text: address) == nil ? "hostname" : "ip", .string(address))
            let entry = JSONValue.object([name] + (ports.isEmpty ? [] : [JSONMember("ports", .array(ports))]))
            return Self.object(["loadBalancer": Self.object(["ingress": .array([entry])])])
        }
    }

    private static func object(_ members: KeyValuePairs<String, JSONValue>) -> JSONValue {
        .object(members.map { JSONMember($0.key, $0.value) })
    }

    private static func texts(_ members: KeyValuePairs<String, String>) -> JSONValue {
        .object(members.map { JSONMember($0.key, .string($0.value)) })
    }
}
