// What to do when a server refuses an upgrade. The same answer means different things to an agent, which needs the upstream port, and
// to `forward`, which needs the proxy port: each has its own advice here. Pure: an answer in, a sentence out.
//
// The answers are those of our server's ports, of the original Piko, and of proxies and web servers that stand in front of either.

internal import PikoBase
internal import PikoText

/// Advice for the client of one of the server's ports.
package enum UpgradeHints {
    /// What the client needs.
    package enum Port {
        /// For agents; 8001 by default.
        case upstream
        /// For clients, `forward` among them; 8000 by default.
        case proxy
    }

    /// One kind of answer.
    private struct Row {
        var statuses: ClosedRange<Int>
        /// One of these is in the message; empty: any message.
        var words: [String] = []
        /// nil: the table for all messages (`Hints`) has the advice.
        var upstream: String?
        var proxy: String?

        init(_ statuses: ClosedRange<Int>, _ words: [String] = [], upstream: String? = nil, proxy: String? = nil) {
            self.statuses = statuses
            self.words = words
            self.upstream = upstream
            self.proxy = proxy
        }

        /// The same advice for both.
        init(_ statuses: ClosedRange<Int>, _ words: [String], _ both: String) {
            self.init(statuses, words, upstream: both, proxy: both)
        }

        init(_ statuses: ClosedRange<Int>, _ both: String) { self.init(statuses, [], both) }
    }

    /// What to do about a failure; nil: nothing is known that the message does not say. `status`: of the answer, if there was one.
    package static func hint(_ port: Port, status: Int?, message: String) -> String? {
        guard let status else {
            return rowsWithoutStatus.first { message.hasSuffix($0.words) }?.hint ?? Hints.hint(for: message)
        }
        // A refused claim says by itself what to do.
        if message.contains(ClaimRefusal.prefix) { return nil }
        let row = rows.first { row in
            row.statuses.contains(status) && (row.words.isEmpty || row.words.contains(where: message.contains))
        }
        return (port == .upstream ? row?.upstream : row?.proxy) ?? Hints.hint(for: message)
    }

    private static let notUpstream = """
        this address is for clients (port 8000 by default); agents connect to the server's current domain, or without one to the \
        upstream port, 8001 by default
        """
    private static let agentIsAway =
        "an agent serves this endpoint, but does not answer; its log says why"
    private static let noUpgrades = "a proxy in front of the server must pass the Connection and Upgrade headers on"
    private static let noServer = "a proxy or load balancer cannot reach the Piko server: check its targets"

    // The first row that fits counts.
    private static let rows = [
        Row(300...399, "a proxy in front of the server redirects: set connect.url to the new address, often https://"),
        Row(400...400, ["HTTPS"], "this port speaks TLS: use an https:// URL"),
        Row(
            400...400, ["missing endpoint id"], upstream: notUpstream,
            proxy: "the server did not find the endpoint in the request's path: check the path of connect.url"),
        Row(400...400, ["invalid endpoint id"], "the server does not accept this endpoint name"),
        Row(400...400, "\(noUpgrades), or this port speaks TLS: try https://"),
        Row(
            401...401, ["you may not reach"],
            proxy: "piko status shows what you may reach; the operator grants more with piko users change --reach"),
        Row(
            403...403, ["allow only HTTP"],
            proxy: "a login or another rule of this endpoint works only for HTTP: use its URL, or ask the operator (piko explain)"),
        Row(403...503, ["user suspended", "tenant suspended"], "ask the server's operator to resume your access"),
        Row(
            404...404, ["no route or claim for this host"],
            upstream: """
                the server takes no agents at this host name. If its domain has changed, ask its operator for a new invite, or to set \
                upstream.host to this host. A server without a domain takes agents at its upstream port
                """,
            proxy: "the server does not know this host name; if its domain has changed, ask its operator for a new invite"),
        Row(
            404...404,
            upstream: """
                this is not the upstream port (8001 by default; 8000 is for clients, 8002 for administration), or the path of connect.url is wrong
                """,
            proxy: """
                this is not the proxy port (8000 by default; 8001 is for agents, 8002 for administration), or the path of connect.url is wrong
                """),
        Row(426...426, noUpgrades),
        Row(429...429, proxy: "a limit of the token (piko.limits) or of the server is reached: close connections, or wait a moment"),
        Row(
            502...502, ["no available upstreams"], upstream: notUpstream,
            proxy: "no agent serves this endpoint: check its name, and that its agent is running"),
        Row(
            502...504, ["upstream unreachable"], upstream: notUpstream,
            proxy: "\(agentIsAway). If it has --forwarded-for visitor or an --allow flag, it takes only HTTP requests"),
        Row(502...504, ["upstream timeout"], upstream: notUpstream, proxy: agentIsAway),
        Row(
            503...503, ["no healthy upstream"], upstream: notUpstream,
            proxy: "agents serve this endpoint, but health checks say that their services are down"),
        Row(503...503, ["draining", "too many"], proxy: "the server is shutting down or full: connect again in a moment"),
        Row(503...503, ["rebalancing", "has a tunnel here already", "reached that node first"], "the agent tries another node by itself"),
        Row(502...504, noServer),
        Row(200...299, "this is not a Piko server: check connect.url"),
    ]

    private static let rowsWithoutStatus: [(words: String, hint: String)] = [
        (
            "connection closed",
            "the server closed without an answer; if that repeats, this is not an HTTP port (8003 is for gossip), or it speaks TLS: try https://"
        ),
        ("not that of a WebSocket", noUpgrades),
        ("took no protocol that was offered", "this server does not support the direct transport: set connect.transport to auto"),
    ]
}
