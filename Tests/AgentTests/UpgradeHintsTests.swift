// Answers to an upgrade, as our ports, the original Piko and what stands in front of them write them, and a word of the advice that an
// agent and `forward` get.
import Testing

@testable import PikoTunnels

@Suite struct UpgradeHintsTests {
    /// The status, the message, and words for an agent and for `forward`; nil: there is no advice.
    static let rows: [(Int?, String, String?, String?)] = [
        // Our proxy port, and the original's.
        (400, "missing endpoint id", "8001", "path of connect.url"),
        (502, "no available upstreams", "8001", "no agent serves this endpoint"),
        (502, "upstream unreachable", "8001", "its log"), (504, "upstream timeout", "8001", "its log"),
        (503, "no healthy upstream", "8001", "health checks"),
        (404, "no route or claim for this host", "upstream.host", "domain has changed"),
        // Our upstream and admin ports, and the original's, which says nothing but 404.
        (404, "not found", "not the upstream port", "not the proxy port (8000"),
        (404, "404 page not found", "not the upstream port", "not the proxy port"),
        (404, "", "path of connect.url", "path of connect.url"), (400, "invalid endpoint id", "this endpoint name", "this endpoint name"),
        (503, "draining", "drains", "again"), (503, "too many endpoints", "max_tunnels", "again"),
        (429, "too many tunnels", "piko.limits", "piko.limits"), (429, "too many streams", "piko.limits", "close connections"),
        (401, "missing authorization", "connect.token_file", "connect.token_file"), (401, "expired token", "new token", "new token"),
        (401, "endpoint not permitted", "piko.endpoints", "piko.endpoints"),
        (503, "user suspended", "resume", "resume"), (503, "tenant suspended", "resume", "resume"),
        (403, "user suspended", "resume", "resume"), (403, "tenant suspended", "resume", "resume"),
        // The wrong scheme: ours, and Go's.
        (400, "this port speaks HTTPS: use https://...", "https:// URL", "https:// URL"),
        (400, "Client sent an HTTP request to an HTTPS server.", "https:// URL", "https:// URL"),
        // What stands in front of the server. gorilla/websocket says "Bad Request" when the fields of the upgrade are missing.
        (400, "Bad Request", "Connection and Upgrade", "Connection and Upgrade"),
        (426, "", "Connection and Upgrade", "Connection and Upgrade"),
        (301, "", "redirects", "redirects"), (308, "", "redirects", "redirects"),
        (403, "", "in front of the server", "in front of the server"),
        (502, "<html>", "load balancer", "load balancer"), (503, "", "load balancer", "load balancer"),
        (504, "", "load balancer", "load balancer"),
        (200, "<html>", "not a Piko server", "not a Piko server"), (500, "", nil, nil),
        // No answer.
        (nil, "connection closed", "8003", "8003"),
        (nil, "the answer to the upgrade is not that of a WebSocket", "Upgrade headers", "Upgrade headers"),
        (nil, "the server took no protocol that was offered", "connect.transport", "connect.transport"),
        (nil, "connect: Connection refused", "right port", "right port"),
    ]

    @Test(arguments: rows.indices)
    func tellsWhatToDo(row: Int) {
        let (status, text, agent, forward) = Self.rows[row]
        let message = status.map { text.isEmpty ? "status \($0)" : "status \($0): \(text)" } ?? text
        for (port, words) in [(UpgradeHints.Port.upstream, agent), (.proxy, forward)] {
            let hint = UpgradeHints.hint(port, status: status, message: message)
            if let words {
                #expect(hint?.contains(words) == true, "\(message), \(port): \(hint ?? "nothing")")
            } else {
                #expect(hint == nil)
            }
            if port == .proxy { #expect(hint?.contains("the agent tries again") != true) }
        }
    }
}
