// What a request on the admin port is for: a route, and whether another node is to answer it (`?forward=NODE`).

import PikoControl
import PikoText

/// A document about the cluster, one of the fixed pages, or a file of the page for people.
enum AdminRoute: Equatable {
    case health
    case ready
    case metrics
    case endpoints
    /// What the supervisor knows: the path below `/status/`.
    case report(String)
    /// A file of the page, and where it is.
    case page(AdminPage)
    case pageMoved
    /// Below `/api/v1/`. The supervisor finds the route.
    case api

    /// An endpoint's whole name follows.
    static let tunnelsOfEndpoint = "upstream/tunnels/"

    /// Whether it is part of the page for people, which each node has itself.
    var isOfPage: Bool {
        switch self {
        case .page, .pageMoved: true
        default: false
        }
    }

    /// Whether everybody may ask: what watches the node has no token, and the page has nothing to hide before it is given one.
    var isOpen: Bool {
        switch self {
        case .health, .ready, .page, .pageMoved: true
        case .metrics, .endpoints, .report, .api: false
        }
    }

    init?(path: String) {
        switch path {
        case "/health": self = .health
        case "/ready": self = .ready
        case "/metrics": self = .metrics
        case "/status/routes": self = .report("routes")
        case OrderRequest.path, "/status/devices": self = .report("devices")
        case _ where path.hasPrefix("/status/devices/") && Self.isName(path.dropFirst("/status/devices/".count)):
            self = .report(String(path.dropFirst("/status/".count)))
        case "/status/upstream/impaired": self = .report("upstream/impaired")
        case _ where path.hasPrefix("/status/" + Self.tunnelsOfEndpoint):
            guard let report = PercentText.decode(String(path.dropFirst("/status/".count))),
                report.utf8.count <= ControlLimits.reportPathBytesMax, report.utf8.allSatisfy({ $0 > 0x20 })
            else { return nil }
            self = .report(report)
        case "/status/upstream/endpoints": self = .endpoints
        case "/status/cluster/nodes", "/status/gossip/nodes", "/status/node", "/status/workers", "/status/upstream/tunnels",
            "/status/upstream/traffic", "/status/usage", "/status/endpoints", "/status/failures", "/status/history",
            "/status/problems", "/status/ports", "/status/certificates", "/status/records":
            self = .report(String(path.dropFirst("/status/".count)))
        case "/debug/loops", "/debug/connections": self = .report(String(path.dropFirst()))
        case APICall.root + "openapi.json": self = .page(.openAPI)
        case _ where path.hasPrefix(APICall.root): self = .api
        case "/", "/ui": self = .pageMoved
        default:
            if let page = AdminPage(path: path) {
                self = .page(page)
                return
            }
            let parts = path.split(separator: "/", omittingEmptySubsequences: false)
            guard parts.count == 5, parts[0].isEmpty, parts[1] == "status", parts[2] == "cluster" || parts[2] == "gossip",
                parts[3] == "nodes", Self.isName(parts[4])
            else { return nil }
            self = .report("\(parts[2])/nodes/\(parts[4])")
        }
    }

    /// Nodes' names are plain; nothing in them needs to be written otherwise in a path.
    static func isName(_ text: some StringProtocol) -> Bool {
        (1...128).contains(text.utf8.count)
            && text.utf8.allSatisfy { ASCII.isAlphanumeric($0, or: "-._") }
    }
}

/// The target of a request on the admin port.
struct AdminTarget: Equatable {
    var path: String
    /// The node that is to answer; nil: this one. Empty when what is there is no node's name.
    var forward: String?

    /// From a target's path and query.
    init(_ text: String) {
        guard let mark = text.firstIndex(of: "?") else {
            path = text
            return
        }
        path = String(text[..<mark])
        for pair in text[text.index(after: mark)...].split(separator: "&") {
            let name = pair.prefix { $0 != "=" }
            guard name == "forward", forward == nil else { continue }
            let value = pair.dropFirst(name.count + 1)
            if !value.isEmpty { forward = AdminRoute.isName(value) ? String(value) : "" }
        }
    }
}
