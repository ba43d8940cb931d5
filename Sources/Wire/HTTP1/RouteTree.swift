// Finds the route of a host and a path. An exact host beats a wildcard, the longest path wins, and paths match whole segments.
//
// Services disagree about "..", "//", "%2f", "\" and ";". A path with one of these gets a route only if every reading leads to it.

import PikoText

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
    private static let dot = UInt8(ascii: ".")

    public init() {}

    public var isEmpty: Bool { nodes.isEmpty }

    /// `host` is in lower case and may start with "*.". `path` has plain segments. The first route for a place stays.
    public mutating func add(host: String, path: String, route: Int) {
        let isWildcard = host.hasPrefix("*.")
        var node = insert(Array(host.utf8.dropFirst(isWildcard ? 2 : 0)), below: isWildcard ? Self.wildcardHosts : Self.exactHosts)
        for segment in path.utf8.split(separator: RequestPath.slash) {
            nodes[node].hasChildren = true
            node = insert(Array(segment), below: node)
        }
        if nodes[node].route == nil { nodes[node].route = route }
    }

    /// Keeps wildcards from matching the host, which is in lower case. Its own routes still apply.
    public mutating func exemptFromWildcards(_ host: String) { _ = insert(Array(host.utf8), below: Self.exactHosts) }

    /// `host` has no port and no final dot; its case does not matter. `path` has no query.
    public func match(host: Span<UInt8>, path: Span<UInt8>) -> Match {
        guard let root = root(of: host) else { return .otherHost }
        var place = Place(node: root, route: nodes[root].route)
        if nodes[root].hasChildren, path.count > 0, path[0] == RequestPath.slash {
            if RequestPath.isPlain(path) {
                var start = 1
                while start < path.count, place.node != nil {
                    let end = RequestPath.segmentEnd(path, from: start)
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
        for _ in 0..<place.routeDepth { end = RequestPath.segmentEnd(path, from: end + 1) }
        return .route(route, pathBytes: end)
    }

    /// For a connection whose paths nobody sees. A host with routes for parts of it gets `otherPath`.
    public func match(wholeHost host: Span<UInt8>) -> Match {
        guard let root = root(of: host) else { return .otherHost }
        return nodes[root].hasChildren ? .otherPath : match(host: host, path: Span())
    }

    // MARK: The tree

    private func root(of host: Span<UInt8>) -> Int? {
        if let exact = find(host, below: Self.exactHosts) { return nodes[exact].route != nil || nodes[exact].hasChildren ? exact : nil }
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
        var hash = FNV.basis64 ^ (UInt64(truncatingIfNeeded: parent) &* 0x9E37_79B9_7F4A_7C15)
        for index in label.indices { hash = FNV.step(hash, ASCII.lowercased(label[index])) }
        return hash
    }

    /// Hosts ignore case; segments don't.
    private static func isSame(_ known: [UInt8], _ label: Span<UInt8>, _ parent: Int) -> Bool {
        guard known.count == label.count else { return false }
        for index in label.indices {
            let byte = label[index]
            if known[index] != (parent < 0 ? ASCII.lowercased(byte) : byte) { return false }
        }
        return true
    }

    // MARK: Paths that can be read in several ways

    /// Follows the most liberal reading. A stricter reader stops matching at the first odd segment that it takes literally, so the route
    /// must be the same before each odd segment, after each "..", and at the end.
    private func walkCarefully(from root: Place, _ path: Span<UInt8>) -> Place? {
        var (place, above) = (root, [Place]())
        var agreed: Int??
        var (climbs, isDepthUnclear) = (0, false)
        var reader = PathReader()
        // URL parsers read "//name/rest" as a host and "/rest", and differ on where the name ends. So if a service's path can begin
        // with "//" at this node, no later name may lead on from it.
        var beforeAuthority: Int?
        func agrees() -> Bool {
            if agreed == nil { agreed = .some(place.route) }
            return agreed == .some(place.route)
        }
        while reader.advance(in: path) {
            if reader.isSplit || reader.parts[0].kind != .name {
                guard agrees() else { return nil }
                // Readers differ on how many segments this is, and so on where a later ".." leads.
                if reader.isSplit || reader.isEncoded || reader.bytes.isEmpty { isDepthUnclear = true }
            }
            for part in reader.parts {
                let name = reader.bytes[part.name]
                if let node = beforeAuthority, find(name.span, below: node) != nil { return nil }
                switch part.kind {
                case .empty: if place.depth == place.routeDepth { beforeAuthority = place.node }
                case .dot: break
                case .name:
                    above.append(place)
                    place = step(place, name.span)
                case .dotDot:
                    climbs += 1
                    place = above.popLast() ?? root
                    let isFirstOddity = climbs == 1 && !reader.isSplit && RequestPath.isPlain(path.extracting(0..<reader.range.lowerBound))
                    guard agrees(), !isDepthUnclear || isFirstOddity else { return nil }
                }
                if reader.hidesParts(part), let node = place.node, nodes[node].hasChildren { return nil }
            }
        }
        return agrees() ? place : nil
    }
}
