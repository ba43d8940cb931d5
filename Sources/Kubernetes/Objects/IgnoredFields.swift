// Finds the parts of an object that have no effect. The object is served without them, and each becomes an Event. Pure.

internal import PikoJSON

/// Complaints about what an object's author expects in vain.
enum IgnoredFields {
    static func ofIngress(_ object: JSONValue, className: String) -> [Complaint] {
        var found = unknownAnnotations(object, className: className, known: ["endpoint", "ignore-unsupported"])
        if object["spec"]?.items("tls").isEmpty == false {
            let message = "spec.tls has no effect; the server terminates TLS, and needs its own certificates for these hosts"
            found.append(Complaint("TLSIgnored", message, isNotice: true))
        }
        return found
    }

    static func ofService(_ object: JSONValue, className: String) -> [Complaint] {
        let known = ["endpoint", "port", "protocol", "public-port", "balance", "ignore-unsupported"]
        return unknownAnnotations(object, className: className, known: known)
    }

    private static func unknownAnnotations(_ object: JSONValue, className: String, known: [String]) -> [Complaint] {
        let known = known.map { "\(className)/\($0)" }
        let unknown = object.annotationNames.filter { $0.hasPrefix("\(className)/") && !known.contains($0) }
        if unknown.isEmpty { return [] }
        let name = object["metadata"]?["name"]?.string ?? ""
        let message = "\(name) has unknown annotations (\(Complaint.list(unknown))); it can have \(Complaint.list(known))"
        return [.ignored("AnnotationIgnored", message)]
    }
}
