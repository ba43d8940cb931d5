// Builds the objects of the tests from JSON, as the API would send it.

import PikoConfig
import PikoTelemetry
import PikoWire

@testable import PikoKubernetes

func object<Object: ClusterObject>(_ path: String, age: Int, marks: String, _ rest: String) -> Object {
    let parts = path.split(separator: "/")
    let text = """
        {"metadata": {"namespace": "\(parts[0])", "name": "\(parts[1])", "uid": "\(path)", "resourceVersion": "7",
         "creationTimestamp": "\(3_000 - age)-01-01T00:00:00Z", \(marks)}, \(rest)}
        """
    guard let json = try? APIDocument.parse(text.utf8), let metadata = Metadata(Object.kind, json) else {
        fatalError("invalid object: \(text)")
    }
    return Object(metadata, json, className: "piko")
}

func service(
    _ path: String, age: Int = 0, label: String? = "true", annotations: [String: String] = [:], ports: String = #"{"port": 80}"#,
    spec: String = #""clusterIP": "10.0.0.1", "selector": {"app": "a"}"#
) -> ServiceObject {
    let notes = annotations.map { #""piko/\#($0.key)": "\#($0.value)""# }.joined(separator: ",")
    let labels = label.map { #""piko/expose": "\#($0)""# } ?? ""
    return object(
        path, age: age, marks: #""labels": {\#(labels)}, "annotations": {\#(notes)}"#, #""spec": {"ports": [\#(ports)], \#(spec)}"#)
}

/// A Service without the label, whose address is its name.
func backend(_ name: String, in namespace: String = "shop") -> ServiceObject {
    service(
        "\(namespace)/\(name)", label: nil, ports: #"{"name": "web", "port": 80}"#,
        spec: #""clusterIP": "\#(name)", "selector": {"a": "b"}"#)
}

/// A Service with the annotations of other controllers, whose address is its name.
func annotatedService(_ name: String, isLabelled: Bool = false, _ annotations: [String: String]) -> ServiceObject {
    let notes = annotations.map { #""\#($0.key)": "\#($0.value)""# }.joined(separator: ",")
    let marks = #""labels": {"piko/expose": "\#(isLabelled)"}, "annotations": {\#(notes)}"#
    let spec = #""spec": {"ports": [{"name": "web", "port": 80}], "clusterIP": "\#(name)", "selector": {"a": "b"}}"#
    return object("shop/\(name)", age: 0, marks: marks, spec)
}

/// Each rule is "HOST TYPE PATH SERVICE", where the host "-" stands for none. `status` is an address, and then its records.
func ingress(
    _ path: String, age: Int = 0, className: String = "piko", _ rules: [String], fallback: String? = nil,
    annotations: [String: String] = [:], status: [String] = []
) -> IngressObject {
    let notes = annotations.map { #""\#($0.key)": "\#($0.value)""# }.joined(separator: ",")
    let backend: (Substring) -> String = { #"{"service": {"name": "\#($0)", "port": {"name": "web"}}}"# }
    let list = rules.map { $0.split(separator: " ") }.map { words in
        let path = #"{"pathType": "\#(words[1])", "path": "\#(words[2])", "backend": \#(backend(words[3]))}"#
        return #"{"host": "\#(words[0] == "-" ? "" : words[0])", "http": {"paths": [\#(path)]}}"#
    }
    let more = fallback.map { #", "defaultBackend": \#(backend($0[...]))"# } ?? ""
    let spec = #""spec": {"ingressClassName": "\#(className)", "rules": [\#(list.joined(separator: ","))]\#(more)}"#
    let records = status.dropFirst().map { #"{"error": "\#($0)"}"# }.joined(separator: ",")
    let entry = status.first.map { #"{"hostname": "\#($0)", "ports": [\#(records)]}"# } ?? ""
    let read: IngressObject = object(
        path, age: age, marks: #""annotations": {\#(notes)}"#, spec + #", "status": {"loadBalancer": {"ingress": [\#(entry)]}}"#)
    return read.judgedByStatus(ownAddress: "piko.test")
}

func plan(
    _ services: [ServiceObject], _ ingresses: [IngressObject] = [], slices: [SliceObject] = [], after previous: Plan? = nil,
    _ change: (inout KubernetesConfig) -> Void = { _ in }
) -> Plan {
    var config = KubernetesConfig()
    change(&config)
    return Planner.plan(Cluster(services: services, ingresses: ingresses, slices: slices).planned, config, after: previous)
}

/// The backend's name, or the status of the error.
func ask(_ routes: IngressRoutes?, _ target: String, host: String = "a.test") -> String {
    guard let routes else { return "no endpoint" }
    let (host, target) = (Array(host.utf8), Array(target.utf8))
    switch routes.route(host: host.span, target: target.span) {
    case .success(let index): return routes.backends[index].first?.host ?? "503"
    case .failure(let error): return String(error.status)
    }
}

extension Plan {
    /// The listeners as "ENDPOINT ADDRESS", then the complaints as "NAMESPACE/NAME REASON".
    var summary: [String] {
        listeners.map {
            "\($0.endpoint) \($0.isTCP ? "tcp://" : "")\($0.address?.settingText ?? $0.host ?? "no claim")\($0.publicPort.map { " at \($0)" } ?? "")"
        }
            + outcomes.flatMap { key, outcome in outcome.complaints.map { "\(key.namespace)/\(key.name) \($0.reason)" } }.sorted()
    }
}
