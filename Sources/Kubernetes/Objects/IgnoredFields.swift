// Finds the parts of an object that the controller can't honour. The object is served without them, and each becomes an Event. Pure.

internal import PikoJSON

/// Complaints about what an object's author expects in vain.
enum IgnoredFields {
    /// The annotations of other Ingress controllers have these domains, or a subdomain.
    private static let foreignDomains = [
        "ingress.kubernetes.io", "nginx.org", "nginx.com", "haproxy.org", "haproxy.com", "haproxy-ingress.github.io", "konghq.com",
        "projectcontour.io", "ingress.cilium.io", "k8s.apisix.apache.org", "ingress.pomerium.io", "k8s.ngrok.com", "networking.gke.io",
    ]
    private static let namesMax = 8

    static func ofIngress(_ object: JSONValue, className: String) -> [Complaint] {
        var found = unknownAnnotations(object, className: className, known: ["endpoint"])
        let foreign = annotations(object).filter { name in
            let domain = "." + name.prefix { $0 != "/" }
            return foreignDomains.contains { domain.hasSuffix("." + $0) }
        }
        if !foreign.isEmpty {
            let advice = "set logins, access lists and limits in the server's rules"
            found.append(.ignored("AnnotationIgnored", "the annotations of other controllers have no effect (\(list(foreign))); \(advice)"))
        }
        let spec = object["spec"] ?? .null
        if !spec.items("tls").isEmpty {
            let message = "spec.tls has no effect; the server terminates TLS, and needs its own certificates for these hosts"
            found.append(Complaint("TLSIgnored", message, isNotice: true))
        }
        // A path with *, ? or a backslash gets InvalidPath instead.
        let paths = spec.items("rules").flatMap { $0["http"]?.items("paths") ?? [] }
            .filter { $0["pathType"]?.string == "ImplementationSpecific" }.compactMap { $0["path"]?.string }
        let patterns = paths.filter { $0.utf8.contains(where: "([{|^$".utf8.contains) && !$0.utf8.contains(where: "*?\\".utf8.contains) }
        if !patterns.isEmpty {
            found.append(.ignored("PatternIgnored", "paths are not regular expressions (\(list(patterns))); use Prefix or Exact"))
        }
        return found
    }

    static func ofService(_ name: String, _ object: JSONValue, className: String) -> [Complaint] {
        var found = unknownAnnotations(object, className: className, known: ["endpoint", "port", "protocol", "public-port", "balance"])
        let spec = object["spec"] ?? .null
        if spec["sessionAffinity"]?.string == "ClientIP" {
            let message = "sessionAffinity of Service \(name) sees the controller's address, not the visitor's; remove it to use all pods"
            found.append(.ignored("AffinityIgnored", message))
        }
        if !spec.items("loadBalancerSourceRanges").isEmpty {
            let message = "loadBalancerSourceRanges of Service \(name) does not limit visitors; set an access list in the server's rules"
            found.append(.ignored("SourceRangesIgnored", message))
        }
        return found
    }

    private static func unknownAnnotations(_ object: JSONValue, className: String, known: [String]) -> [Complaint] {
        let known = known.map { "\(className)/\($0)" }
        let unknown = annotations(object).filter { $0.hasPrefix("\(className)/") && !known.contains($0) }
        if unknown.isEmpty { return [] }
        let name = object["metadata"]?["name"]?.string ?? ""
        return [.ignored("AnnotationIgnored", "\(name) has unknown annotations (\(list(unknown))); it can have \(list(known))")]
    }

    private static func annotations(_ object: JSONValue) -> [String] {
        guard case .object(let members)? = object["metadata"]?["annotations"] else { return [] }
        return members.map(\.name).sorted()
    }

    private static func list(_ names: [String]) -> String {
        names.prefix(namesMax).map { $0.prefix(80) }.joined(separator: ", ") + (names.count > namesMax ? ", ..." : "")
    }
}
