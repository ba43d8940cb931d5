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
    case openAPI

    /// An endpoint's whole name follows.
    static let tunnelsOfEndpoint = StatusRoute.tunnelsOfEndpoint.rawValue

    /// Whether it is part of the page for people, which each node has itself.
    var isOfPage: Bool { isStatic || self == .openAPI }

    /// Whether a worker answers it without asking anyone, and tells nothing about the node.
    var isStatic: Bool {
        switch self {
        case .page, .pageMoved: true
        default: false
        }
    }

    /// Whether everybody may ask: what watches the node has no token, and the page has nothing to hide before it is given one.
    var isOpen: Bool {
        switch self {
        case .health, .ready, .page, .pageMoved, .openAPI: true
        case .metrics, .endpoints, .report, .api: false
        }
    }

    init?(path: String) {
        switch path {
        case "/health": self = .health
        case "/ready": self = .ready
        case "/metrics": self = .metrics
        case "/status/upstream/endpoints": self = .endpoints
        case APICall.root + "openapi.json", AdminPage.folder + "openapi.json": self = .openAPI
        case _ where path.hasPrefix(APICall.root): self = .api
        case "/", "/ui": self = .pageMoved
        default:
            if let page = AdminPage(path: path) {
                self = .page(page)
                return
            }
            guard let report = StatusRoute.allCases.lazy.compactMap({ Self.report($0, at: path) }).first else { return nil }
            self = .report(report)
        }
    }

    /// What to ask the supervisor for, if the path is the route's.
    private static func report(_ route: StatusRoute, at path: String) -> String? {
        guard let folder = route.folder, path.hasPrefix(folder + route.rawValue) else { return nil }
        let report = String(path.dropFirst(folder.count))
        guard route == .tunnelsOfEndpoint else {
            let name = report.dropFirst(route.rawValue.count)
            return (route.takesName ? isName(name) : name.isEmpty) ? report : nil
        }
        guard let decoded = PercentText.decode(report), decoded.utf8.count <= ControlLimits.reportPathBytesMax else { return nil }
        return decoded.utf8.allSatisfy { $0 > 0x20 } ? decoded : nil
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
    /// For the kubelet, because kube-proxy drops the traffic of a terminating pod that is not ready.
    var isReadyThroughDelay = false

    /// From a target's path and query.
    init(_ text: String) {
        guard let mark = text.firstIndex(of: "?") else {
            path = text
            return
        }
        path = String(text[..<mark])
        for pair in text[text.index(after: mark)...].split(separator: "&") {
            if pair == "through=shutdown_delay" { isReadyThroughDelay = true }
            let name = pair.prefix { $0 != "=" }
            guard name == "forward", forward == nil else { continue }
            let value = pair.dropFirst(name.count + 1)
            if !value.isEmpty { forward = AdminRoute.isName(value) ? String(value) : "" }
        }
    }
}
