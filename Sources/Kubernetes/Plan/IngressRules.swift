// The rules of one Ingress, checked and with their backends looked up. Pure.

internal import PikoConfig
internal import PikoText

/// An Ingress's rules, by host.
struct IngressRules {
    static let pathBytesMax = 1_024

    private(set) var complaints: [Complaint] = []
    /// What the Services that are refused for their own annotations ask for.
    private(set) var guardedBackends: [ForeignRequests] = []
    private var guardedNames: Set<String> = []
    private var byHost: [String: [IngressRoutes.Rule]] = [:]
    private var backends: [IngressObject.Backend: Destinations] = [:]
    private let ingress: IngressObject

    init(_ ingress: IngressObject, in cluster: Cluster, allowsExternal: Bool) {
        self.ingress = ingress
        findGuardedBackends(in: cluster)
        findBackends(in: cluster, allowsExternal: allowsExternal)
        if ingress.foreign.closesHosts { byHost[""] = [IngressRoutes.Rule(rank: .closedHost, isHold: true)] }
        for path in ingress.paths {
            guard let rule = rule(for: path) else {
                let message = "path \"\(path.text.prefix(80))\" is ignored; use a plain path of up to \(Self.pathBytesMax) bytes"
                complaints.append(Complaint("InvalidPath", message))
                continue
            }
            byHost[path.host, default: []].append(rule)
        }
        if let backend = ingress.defaultBackend {
            let rule = leading(IngressRoutes.Rule(rank: .defaultBackend), to: backend)
            byHost["", default: []].append(rule)
        }
    }

    /// The rules that apply to a host. Rules without a host, and the default backend, apply to each host of the same Ingress.
    func rules(for host: String?) -> [IngressRoutes.Rule] { (host.flatMap { byHost[$0] } ?? []) + (byHost[""] ?? []) }

    /// Whether the paths to this backend are only held.
    private func isRefused(_ backend: IngressObject.Backend) -> Bool {
        ingress.isUnsupported || backend.service.map { guardedNames.contains($0) } == true
    }

    private mutating func findGuardedBackends(in cluster: Cluster) {
        for name in ingress.serviceNames.sorted() {
            let key = ObjectKey(kind: .service, namespace: ingress.metadata.key.namespace, name: name)
            guard let foreign = cluster.services[key]?.foreignAsBackend else { continue }
            if foreign.isRefused {
                guardedNames.insert(name)
                guardedBackends.append(foreign)
            } else if !ingress.isUnsupported {
                complaints += foreign.notices
            }
        }
    }

    private mutating func findBackends(in cluster: Cluster, allowsExternal: Bool) {
        var seen: Set<IngressObject.Backend> = []
        for backend in ingress.paths.map(\.backend) + [ingress.defaultBackend].compactMap(\.self) where seen.insert(backend).inserted {
            if isRefused(backend) { continue }
            do throws(Complaint) {
                let found = try Self.destinations(of: backend, ingress.metadata.key.namespace, cluster, allowsExternal: allowsExternal)
                backends[backend] = found
                complaints += found.notices
            } catch {
                complaints.append(error)
            }
        }
    }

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

    /// Nil if the path is invalid.
    private mutating func rule(for path: IngressObject.Path) -> IngressRoutes.Rule? {
        let rank: IngressRoutes.Rank = path.host.isEmpty ? .anyHost : .host
        let text = !path.isExact && path.text.hasSuffix("/*") ? String(path.text.dropLast()) : path.text
        let isHeld = isRefused(path.backend)
        guard let pattern = PathPattern(text, mayBeRegex: path.isImplementationSpecific || isHeld) else {
            // nginx reads such a path as the start of a text, so its login for "/admin" covers "/admin.php".
            let holdsAnyText = isHeld && path.isImplementationSpecific && !text.isEmpty && !text.hasSuffix("/")
            let reach: IngressRoutes.Reach = path.isExact ? .exact : holdsAnyText ? .anyText : .segments
            guard let bytes = Self.bytes(of: text, reach: reach) else { return nil }
            return leading(IngressRoutes.Rule(rank: rank, path: bytes, reach: reach), to: path.backend)
        }
        // A served "/" replaces the hold of "/(.*)". It must not replace that of a narrower pattern, if this Ingress may ask for a login.
        let isNarrower = pattern.isSelective || pattern.prefix != "/"
        let givesWay = pattern.prefix.hasSuffix("/") && !(isNarrower && isHeld)
        let reach: IngressRoutes.Reach = pattern.endsAtSegment || givesWay ? .segments : .anyText
        guard let bytes = Self.bytes(of: pattern.prefix, reach: reach) else {
            return isHeld ? Self.hold(nearest: pattern.prefix, rank: rank) : nil
        }
        let outcome = "paths that start with \"\(pattern.prefix.prefix(80))\" answer 503 unless they have a rule of their own"
        complaints.append(Complaint("InvalidPath", "\"\(path.text.prefix(80))\" is a pattern, so \(outcome); use a plain path"))
        return IngressRoutes.Rule(rank: rank, path: bytes, reach: reach, isHold: true)
    }

    /// Holds the longest start of a prefix that is a valid path. Without a hold, the backend of "/" would serve it.
    private static func hold(nearest prefix: String, rank: IngressRoutes.Rank) -> IngressRoutes.Rule {
        var start = prefix.prefix(pathBytesMax)
        var path = [RequestPath.slash]
        while let slash = start.lastIndex(of: "/") {
            if let valid = bytes(of: String(start[...slash]), reach: .anyText) {
                path = valid
                break
            }
            start = start[..<slash]
        }
        return IngressRoutes.Rule(rank: rank, path: path, reach: .anyText, isHold: true)
    }

    private func leading(_ rule: IngressRoutes.Rule, to backend: IngressObject.Backend) -> IngressRoutes.Rule {
        var rule = rule
        rule.isHold = isRefused(backend)
        // Without a backend, the rule stays and answers 503. Otherwise its requests would reach the backend of a shorter path.
        guard let found = backends[backend] else { return rule }
        rule.addresses = found.addresses
        rule.isSticky = found.isSticky || ingress.foreign.isSticky
        return rule
    }

    /// The path as requests are compared with it. A prefix of segments loses its final slashes, so "/" becomes empty.
    private static func bytes(of path: String, reach: IngressRoutes.Reach) -> [UInt8]? {
        let text = Array((path.isEmpty ? "/" : path).utf8)
        guard text.count <= pathBytesMax, text.first == RequestPath.slash,
            text.allSatisfy({ $0 > 0x20 && !"\u{7f}?#*\\".utf8.contains($0) })
        else {
            return nil
        }
        var bytes = PathReadings.strict(text)
        guard PathReadings.lenient(text, reach: 0, keepsHashes: true)?.last?.path == bytes else { return nil }
        while reach == .segments, bytes.last == RequestPath.slash { bytes.removeLast() }
        return bytes
    }
}
