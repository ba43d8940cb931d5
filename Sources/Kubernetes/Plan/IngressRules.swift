// The rules of one Ingress, checked and with their backends looked up. Pure.

internal import PikoConfig
internal import PikoText

/// An Ingress's rules, by host.
struct IngressRules {
    static let pathBytesMax = 1_024

    private(set) var complaints: [Complaint] = []
    private var byHost: [String: [IngressRoutes.Rule]] = [:]
    private var backends: [IngressObject.Backend: [ServiceAddress]] = [:]

    init(_ ingress: IngressObject, in cluster: Cluster, allowsExternal: Bool) {
        for backend in ingress.paths.map(\.backend) + [ingress.defaultBackend].compactMap({ $0 }) where backends[backend] == nil {
            do throws(Complaint) {
                let found = try Self.destinations(of: backend, ingress.metadata.key.namespace, cluster, allowsExternal: allowsExternal)
                backends[backend] = found.addresses
                complaints += found.notices
            } catch {
                // The rule stays and answers 503. Otherwise its requests would reach the backend of a shorter path.
                backends[backend] = []
                complaints.append(error)
            }
        }
        for path in ingress.paths {
            guard let bytes = Self.bytes(of: path) else {
                complaints.append(
                    Complaint(
                        "InvalidPath",
                        "path \"\(path.text.prefix(80))\" is ignored; use a plain path of up to \(Self.pathBytesMax) bytes, not a pattern"))
                continue
            }
            byHost[path.host, default: []].append(
                IngressRoutes.Rule(
                    rank: path.host.isEmpty ? .anyHost : .host, path: bytes, isExact: path.isExact, addresses: backends[path.backend] ?? [])
            )
        }
        if let backend = ingress.defaultBackend {
            byHost["", default: []].append(
                IngressRoutes.Rule(rank: .defaultBackend, path: [], isExact: false, addresses: backends[backend] ?? []))
        }
    }

    /// The rules that apply to a host. Rules without a host, and the default backend, apply to each host of the same Ingress.
    func rules(for host: String?) -> [IngressRoutes.Rule] { (host.flatMap { byHost[$0] } ?? []) + (byHost[""] ?? []) }

    private static func destinations(
        of backend: IngressObject.Backend, _ namespace: String, _ cluster: Cluster, allowsExternal: Bool
    ) throws(Complaint) -> Destinations {
        guard let name = backend.service else { throw Complaint("InvalidBackend", "a backend is a resource; only Services are supported") }
        guard let service = cluster.services[ObjectKey(kind: .service, namespace: namespace, name: name)] else {
            throw Complaint("ServiceNotFound", "Service \(name) does not exist; its paths answer 503")
        }
        let port = try service.port(backend.port)
        return try Destinations(
            service, port: port, slices: cluster.slices(of: service), kind: port.isHTTP2 ? "h2c" : "http", allowsExternal: allowsExternal)
    }

    /// The path as requests are compared with it. A prefix loses its final slashes, so "/" becomes empty.
    private static func bytes(of path: IngressObject.Path) -> [UInt8]? {
        let text = Array((path.text.isEmpty ? "/" : path.text).utf8)
        guard text.count <= pathBytesMax, text.first == RequestPath.slash,
            text.allSatisfy({ $0 > 0x20 && !"\u{7f}?#*\\".utf8.contains($0) })
        else {
            return nil
        }
        var bytes = PathReadings.strict(text)
        guard PathReadings.lenient(text, reach: 0, keepsHashes: true)?.last?.path == bytes else { return nil }
        while !path.isExact, bytes.last == RequestPath.slash { bytes.removeLast() }
        return bytes
    }
}
