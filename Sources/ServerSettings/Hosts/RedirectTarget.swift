// Where a route's `redirect` leads. Pure.

import PikoBase
import PikoConfig
import PikoText

/// The parts of an HTTP(S) URL or a path that decide which route it has.
struct RedirectTarget {
    /// Nil for a path.
    private let server: ServerURL?
    private let path: String

    init?(_ text: String) {
        let bare = String(text.prefix { $0 != "?" && $0 != "#" })
        if bare.hasPrefix("/") {
            // Browsers read "//name" as a host.
            if bare.hasPrefix("//") { return nil }
            (server, path) = (nil, bare)
            return
        }
        guard let scheme = ["http://", "https://"].first(where: bare.hasPrefix) else { return nil }
        let authority = bare.dropFirst(scheme.count).prefix { $0 != "/" }
        guard !authority.contains("@"), let url = try? ServerURL(settingText: scheme + authority) else { return nil }
        (server, path) = (url, String(bare.dropFirst(scheme.count + authority.count)))
    }

    /// Whether a visitor who follows it comes to the same route again. `hosts` and `places`: the hosts of all routes of its list,
    /// without and with their paths.
    func returns(to route: HostRoute, hosts: Set<String>, places: Set<String>) -> Bool {
        if let server {
            // Another port may be another server's.
            guard [80, 443].contains(server.port), let host = DomainName.normalised(server.host) else { return false }
            guard (hosts.contains(host) ? host : Wildcard.oneLabel(covering: host)) == route.host else { return false }
        }
        var segments = path.split(separator: "/").map { "/" + $0 }
        while !segments.isEmpty, !places.contains(route.host + segments.joined()) { segments.removeLast() }
        return segments.joined() == route.path
    }
}
