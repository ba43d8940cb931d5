// The paths of one host, matched as the Ingress API defines it: the longest path wins, and Exact beats Prefix. Pure.

internal import PikoAgent
internal import PikoConfig
internal import PikoMemory
internal import PikoText
internal import PikoWire

/// The routes of one endpoint.
struct IngressRoutes: Equatable, RequestRouter {
    /// A rule of a lower rank wins, whatever its path.
    enum Rank: Comparable { case closedHost, host, anyHost, defaultBackend }

    /// What may follow a rule's path in a request. Among paths of one length, the first kind wins.
    enum Reach: Comparable { case exact, segments, anyText }

    struct Rule: Equatable {
        var rank: Rank
        var path: [UInt8] = []
        var reach = Reach.segments
        /// Empty: the rule answers 503.
        var addresses: [ServiceAddress] = []
        var isSticky = false
        /// Whether it only keeps requests from the backend of a shorter path. A served rule for the same path replaces it.
        /// A hold ignores case, as ingress-nginx's patterns and many applications do. In a finished table, its path is in lower case.
        var isHold = false
    }

    /// Collects the rules of the Ingresses that share a host, oldest first.
    struct Builder {
        static let rulesMax = 1_000

        private struct Match: Hashable {
            var rank: Rank
            var path: [UInt8]
            var reach: Reach
        }

        private let host: String?
        private var rules: [Rule] = []
        private var owners: [Match: ObjectKey] = [:]
        /// Only the namespace's limit applies to them. A dropped hold would publish its path.
        private var holds: [Rule] = []

        init(host: String?) { self.host = host }

        mutating func add(_ new: [Rule], of key: ObjectKey) -> [Complaint] {
            var complaints: [Complaint] = []
            holds += new.filter(\.isHold)
            for rule in new where !rule.isHold {
                let match = Self.match(of: rule)
                if let owner = owners[match] {
                    // Each of the Ingresses may have a fallback. That is no mistake.
                    guard rule.rank == .host || host == nil else { continue }
                    let path = rule.path.isEmpty ? "/" : String(decoding: rule.path, as: UTF8.self)
                    complaints.append(
                        Complaint("PathTaken", "\(host ?? "")\(path) is already routed by \(owner); the later rule is ignored"))
                } else if rules.count < Self.rulesMax {
                    owners[match] = key
                    rules.append(rule)
                } else {
                    return complaints + [
                        Complaint("TooManyPaths", "\(host ?? "the Ingress") has more than \(Self.rulesMax) paths; the rest is ignored")
                    ]
                }
            }
            return complaints
        }

        var routes: IngressRoutes {
            var taken = Set(owners.keys)
            var all = rules
            for var hold in holds where taken.insert(Self.match(of: hold)).inserted {
                hold.path = ASCII.lowercased(hold.path)
                all.append(hold)
            }
            let sorted = all.sorted { Self.order(of: $0) < Self.order(of: $1) }
            return IngressRoutes(host: host.map { Array($0.utf8) }, rules: sorted)
        }

        private static func order(of rule: Rule) -> (Rank, Int, Reach, Int) {
            (rule.rank, -rule.path.count, rule.reach, rule.isHold ? 1 : 0)
        }

        private static func match(of rule: Rule) -> Match { Match(rank: rule.rank, path: rule.path, reach: rule.reach) }
    }

    private static let notFound = HTTPError(status: 404, reason: "no Ingress rule matches this host and path")
    private static let otherEndpoint = HTTPError(status: 404, reason: "this host has an endpoint of its own")
    private static let ambiguous = HTTPError(status: 400, reason: "the path is ambiguous")

    /// Nil: any host. It may start with "*.".
    let host: [UInt8]?
    /// In the order in which they are tried.
    let rules: [Rule]
    let backends: [[ServiceAddress]]
    /// Hosts that `host` covers but that have endpoints of their own. The server's rules for a host name that endpoint, so no other
    /// endpoint may answer for it. They may start with "*.".
    var excluded: Set<[UInt8]> = []

    init(host: [UInt8]?, rules: [Rule]) {
        self.host = host
        self.rules = rules
        backends = rules.map(\.addresses)
    }

    func isSticky(backend: Int) -> Bool { rules[backend].isSticky }

    func route(host: Span<UInt8>, target: Span<UInt8>) -> Result<Int, HTTPError> {
        guard matches(host: host) else { return .failure(Self.notFound) }
        guard !isExcluded(host) else { return .failure(Self.otherEndpoint) }
        var end = 0
        while end < target.count, target[end] != UInt8(ascii: "?") { end += 1 }
        let path = target.extracting(first: end)
        // With one rule for all paths, no reading can lead elsewhere.
        if rules.first?.path.isEmpty == true { return .success(0) }
        if !path.isEmpty, RequestPath.isPlain(path) { return result(match(path)) }
        let written = path.isEmpty ? [RequestPath.slash] : [UInt8](copying: path)
        let strict = PathReadings.strict(written)
        let index = match(strict.span)
        let backend = index.map { backends[$0] }
        // A rule that spells out "%23" says that its service takes it as a part of a name.
        let keepsHashes = index.map { rules[$0].path.contains(UInt8(ascii: "#")) } ?? false
        guard let others = PathReadings.lenient(written, reach: rules.reduce(0) { max($0, $1.path.count) }, keepsHashes: keepsHashes),
            others.allSatisfy({ leads($0, to: backend) })
        else {
            return .failure(Self.ambiguous)
        }
        return result(index)
    }

    private func leads(_ reading: PathReadings.Reading, to backend: [ServiceAddress]?) -> Bool {
        let path = reading.path
        guard match(path.span).map({ backends[$0] }) == backend else { return false }
        guard reading.isOpen else { return true }
        let below = path + [RequestPath.slash]
        let belowInLowerCase = ASCII.lowercased(below)
        // The path may have an Exact rule, and what is below it another.
        return match(below.span).map { backends[$0] } == backend
            && rules.allSatisfy { !$0.path.starts(with: $0.isHold ? belowInLowerCase : below) || $0.addresses == backend }
    }

    private func result(_ index: Int?) -> Result<Int, HTTPError> { index.map { .success($0) } ?? .failure(Self.notFound) }

    private func match(_ path: Span<UInt8>) -> Int? {
        for index in rules.indices {
            let rule = rules[index].path
            guard path.count >= rule.count else { continue }
            if path.count > rule.count {
                let reach = rules[index].reach
                guard reach == .anyText || (reach == .segments && path[rule.count] == RequestPath.slash) else { continue }
            }
            var same = 0
            if rules[index].isHold {
                while same < rule.count, rule[same] == ASCII.lowercased(path[same]) { same += 1 }
            } else {
                while same < rule.count, rule[same] == path[same] { same += 1 }
            }
            if same == rule.count { return index }
        }
        return rules.last?.rank == .defaultBackend ? rules.count - 1 : nil
    }

    private func isExcluded(_ asked: Span<UInt8>) -> Bool {
        if excluded.isEmpty { return false }
        var name = Array(ASCII.lowercased(asked).prefix { $0 != UInt8(ascii: ":") })
        while name.last == UInt8(ascii: ".") { name.removeLast() }
        return excluded.contains(name) || excluded.contains([UInt8(ascii: "*")] + name.drop { $0 != UInt8(ascii: ".") })
    }

    /// The server has routed by host already, but a client can also ask for the endpoint by name. "*" covers exactly one label.
    private func matches(host asked: Span<UInt8>) -> Bool {
        guard let host else { return true }
        var end = 0
        while end < asked.count, asked[end] != UInt8(ascii: ":") { end += 1 }
        if end > 0, asked[end - 1] == UInt8(ascii: ".") { end -= 1 }
        var start = 0
        let skipped = host.first == UInt8(ascii: "*") ? 1 : 0
        if skipped == 1 {
            while start < end, asked[start] != UInt8(ascii: ".") { start += 1 }
            if start == 0 { return false }
        }
        return ASCII.equalIgnoringCase(asked.extracting(start..<end), host.span.extracting(droppingFirst: skipped))
    }
}
