// Finds the route of a host and a path. An exact host beats a wildcard, the longest path wins, and paths match whole segments.
//
// Services disagree about "..", "//", "%2f", "\" and ";". A path with one of these gets a route only if every reading leads to it.

/// Routes, each known by a number. A lookup of a plain path allocates nothing.
public struct RouteTree: Sendable {
    public enum Match: Equatable, Sendable {
        /// No route has the host.
        case otherHost
        /// The host has routes, but none for the path.
        case otherPath
        /// Services could read the path as belonging to different routes.
        case ambiguous
        /// `pathBytes`: how much of the request's path the route covers.
        case route(Int, pathBytes: Int)
    }

    /// A host, or a segment below one.
    private struct Node {
        let parent: Int
        let label: [UInt8]
        /// Another node with the same hash.
        let collision: Int?
        var route: Int?
        var hasChildren = false
    }

    /// A place in the tree, and the last route on the way there. `node` is nil below the tree's leaves.
    private struct Place {
        var node: Int?
        var route: Int?
        var depth = 0
        var routeDepth = 0
    }

    private var nodes: [Node] = []
    private var byHash: [UInt64: Int] = [:]

    private static let exactHosts = -1
    private static let wildcardHosts = -2
    private static let slash = UInt8(ascii: "/")
    private static let dot = UInt8(ascii: ".")

    public init() {}

    public var isEmpty: Bool { nodes.isEmpty }

    /// `host` is in lower case and may start with "*.". `path` has plain segments. The first route for a place stays.
    public mutating func add(host: String, path: String, route: Int) {
        let isWildcard = host.hasPrefix("*.")
        var node = insert(Array(host.utf8.dropFirst(isWildcard ? 2 : 0)), below: isWildcard ? Self.wildcardHosts : Self.exactHosts)
        for segment in path.utf8.split(separator: Self.slash) {
            nodes[node].hasChildren = true
            node = insert(Array(segment), below: node)
        }
        if nodes[node].route == nil { nodes[node].route = route }
    }

    /// `host` has no port and no final dot; its case does not matter. `path` has no query.
    public func match(host: Span<UInt8>, path: Span<UInt8>) -> Match {
        guard let root = root(of: host) else { return .otherHost }
        var place = Place(node: root, route: nodes[root].route)
        if nodes[root].hasChildren, path.count > 0, path[0] == Self.slash {
            if Self.isPlain(path) {
                var start = 1
                while start < path.count, place.node != nil {
                    let end = Self.segmentEnd(path, from: start)
                    place = step(place, path.extracting(start..<end))
                    start = end + 1
                }
            } else {
                guard let agreed = walkCarefully(from: place, path) else { return .ambiguous }
                place = agreed
            }
        }
        guard let route = place.route else { return .otherPath }
        var end = 0
        for _ in 0..<place.routeDepth { end = Self.segmentEnd(path, from: end + 1) }
        return .route(route, pathBytes: end)
    }

    /// For a connection whose paths nobody sees. A host with routes for parts of it gets `otherPath`.
    public func match(wholeHost host: Span<UInt8>) -> Match {
        guard let root = root(of: host) else { return .otherHost }
        return nodes[root].hasChildren ? .otherPath : match(host: host, path: Span())
    }

    // MARK: The tree

    private func root(of host: Span<UInt8>) -> Int? {
        if let exact = find(host, below: Self.exactHosts) { return exact }
        for index in host.indices where host[index] == Self.dot {
            return index == 0 ? nil : find(host.extracting(index + 1..<host.count), below: Self.wildcardHosts)
        }
        return nil
    }

    private func step(_ place: Place, _ segment: Span<UInt8>) -> Place {
        var next = place
        next.depth += 1
        next.node = nil
        if let parent = place.node, nodes[parent].hasChildren { next.node = find(segment, below: parent) }
        if let node = next.node, let route = nodes[node].route { (next.route, next.routeDepth) = (route, next.depth) }
        return next
    }

    private func find(_ label: Span<UInt8>, below parent: Int) -> Int? {
        var candidate = byHash[Self.hash(label, parent)]
        while let node = candidate {
            if nodes[node].parent == parent, Self.isSame(nodes[node].label, label, parent) { return node }
            candidate = nodes[node].collision
        }
        return nil
    }

    private mutating func insert(_ label: [UInt8], below parent: Int) -> Int {
        if let node = find(label.span, below: parent) { return node }
        nodes.append(Node(parent: parent, label: label, collision: byHash.updateValue(nodes.count, forKey: Self.hash(label.span, parent))))
        return nodes.count - 1
    }

    /// FNV-1a. Only the configuration adds nodes, so strangers can't make long chains.
    private static func hash(_ label: Span<UInt8>, _ parent: Int) -> UInt64 {
        var hash = 0xCBF2_9CE4_8422_2325 ^ (UInt64(truncatingIfNeeded: parent) &* 0x9E37_79B9_7F4A_7C15)
        for index in label.indices { hash = (hash ^ UInt64(label[index] | 0x20)) &* 0x100_0000_01B3 }
        return hash
    }

    /// Hosts ignore case; segments don't.
    private static func isSame(_ known: [UInt8], _ label: Span<UInt8>, _ parent: Int) -> Bool {
        guard known.count == label.count else { return false }
        for index in label.indices {
            let byte = label[index]
            if known[index] != (parent < 0 && byte >= 0x41 && byte <= 0x5A ? byte | 0x20 : byte) { return false }
        }
        return true
    }

    // MARK: Paths that can be read in several ways

    private static func isPlain(_ path: Span<UInt8>) -> Bool {
        var previous: UInt8 = 0
        for index in path.indices {
            let byte = path[index]
            if byte == UInt8(ascii: "%") || byte == UInt8(ascii: "\\") || endsName(byte) { return false }
            if previous == slash, byte == slash || byte == dot { return false }
            previous = byte
        }
        return true
    }

    /// Follows the most liberal reading. A stricter reader stops matching at the first odd segment that it takes literally, so the route
    /// must be the same before each odd segment, after each "..", and at the end.
    private func walkCarefully(from root: Place, _ path: Span<UInt8>) -> Place? {
        var (place, above) = (root, [Place]())
        var agreed: Int??
        var (climbs, isDepthUnclear) = (0, false)
        var segment: [UInt8] = []
        // URL parsers read "//name/rest" as a host and "/rest", and differ on where the name ends. So if a service's path can begin
        // with "//" at this node, no later name may lead on from it.
        var beforeAuthority: Int?
        func agrees() -> Bool {
            if agreed == nil { agreed = .some(place.route) }
            return agreed == .some(place.route)
        }
        var start = 1
        while start < path.count {
            let end = Self.segmentEnd(path, from: start)
            Self.decode(path.extracting(start..<end), into: &segment)
            let isEncoded = segment.count != end - start
            start = end + 1
            let isSplit = segment.contains { $0 == Self.slash || Self.endsName($0) }
            if isSplit || segment.count <= 2 && segment.allSatisfy({ $0 == Self.dot }) {
                guard agrees() else { return nil }
                // Readers differ on how many segments this is, and so on where a later ".." leads.
                if isSplit || isEncoded || segment.isEmpty { isDepthUnclear = true }
            }
            if segment.first ?? Self.slash == Self.slash, place.depth == place.routeDepth { beforeAuthority = place.node }
            for part in segment.split(separator: Self.slash) {
                let name = part.prefix { !Self.endsName($0) }
                if let node = beforeAuthority, find(name.span, below: node) != nil { return nil }
                if name.count > 2 || name.contains(where: { $0 != Self.dot }) {
                    above.append(place)
                    place = step(place, name.span)
                } else if name.count == 2 {
                    climbs += 1
                    place = above.popLast() ?? root
                    guard agrees(), !isDepthUnclear || climbs == 1 && !isSplit && !hasUnclearDepth(path, before: end) else { return nil }
                }
                // A reader that drops parameters may drop the remaining parts with them, and go on from here with the next segment.
                let hidesParts = name.count < part.count && part.endIndex < segment.endIndex
                if hidesParts, let node = place.node, nodes[node].hasChildren { return nil }
            }
        }
        return agrees() ? place : nil
    }

    /// Whether a segment before the one that ends at `end` is odd.
    private func hasUnclearDepth(_ path: Span<UInt8>, before end: Int) -> Bool {
        var last = end - 1
        while path[last] != Self.slash { last -= 1 }
        return !Self.isPlain(path.extracting(0..<last + 1))
    }

    /// Resolves percent-encoding, and writes a backslash as a slash.
    private static func decode(_ raw: Span<UInt8>, into segment: inout [UInt8]) {
        segment.removeAll(keepingCapacity: true)
        var index = 0
        while index < raw.count {
            var byte = raw[index]
            if byte == UInt8(ascii: "%"), index + 2 < raw.count, let high = CharacterClass.hexadecimal(raw[index + 1]),
                let low = CharacterClass.hexadecimal(raw[index + 2])
            {
                byte = UInt8(high) << 4 | UInt8(low)
                index += 2
            }
            segment.append(byte == UInt8(ascii: "\\") ? slash : byte)
            index += 1
        }
    }

    /// Some services ignore the rest of a segment after a parameter, a fragment or a null byte.
    private static func endsName(_ byte: UInt8) -> Bool { byte == UInt8(ascii: ";") || byte == UInt8(ascii: "#") || byte == 0 }

    private static func segmentEnd(_ path: Span<UInt8>, from start: Int) -> Int {
        var end = start
        while end < path.count, path[end] != slash { end += 1 }
        return end
    }
}
