// The names of endpoints. A default name belongs to one name and namespace, and no annotation in another namespace can take it.

internal import PikoConfig
internal import PikoText

/// Names the endpoints of one controller.
struct EndpointNames {
    let prefix: String
    let className: String

    /// The endpoint of a Service, or of an Ingress's rules without a host. It is always a DNS label.
    func name(of key: ObjectKey, annotation: String?) throws(Complaint) -> String {
        guard let annotation, !isDefault(annotation, of: key) else { return defaultName(of: key) }
        guard KubernetesConfig.isLabel(annotation), KubernetesConfig.isLabel(prefix + annotation), !(prefix + annotation).contains("--")
        else {
            throw Complaint(
                "InvalidAnnotation",
                "\(className)/endpoint: \"\(annotation)\" is not a name; use up to \(63 - prefix.utf8.count) lower-case letters, digits and single hyphens"
            )
        }
        return prefix + annotation
    }

    /// An annotation may spell out the object's own default name, but no other object's.
    func isDefault(_ annotation: String?, of key: ObjectKey) -> Bool {
        annotation.map { prefix + $0 == defaultName(of: key) } ?? true
    }

    /// The endpoint of an Ingress's host. The dot keeps it apart from all other names.
    func name(ofHost host: String) -> String {
        let name = "\(prefix)ingress.\(String(host.map { $0 == "*" ? "_" : $0 }))"
        return name.utf8.count <= 200 ? name : "\(name.prefix(180))~\(Digest.text(host))"
    }

    /// NAME--NAMESPACE. If that is too long or could be split in two ways, three hyphens and a digest replace the namespace.
    private func defaultName(of key: ObjectKey) -> String {
        let plain = "\(prefix)\(key.name)--\(key.namespace)"
        if KubernetesConfig.isLabel(plain), !key.namespace.contains("--") { return plain }
        let start = (prefix + key.name).map { $0 == "." ? "-" : $0 }.prefix(44)
        return "\(String(start))---\(Digest.text("\(key.namespace)/\(key.name)"))"
    }
}

/// A short name for a text that is the same in every replica and version (FNV-1a). It is no secret, and conflicts are checked anyway.
enum Digest {
    static func text(_ text: String) -> String {
        let hash = FNV.hash64(text.utf8)
        let digits = String(hash, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }
}
