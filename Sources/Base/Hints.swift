// What to do about the failures that people meet most often: one table from words of a message to advice, for the diagnosis commands and
// for the errors and log lines of all programs alike.
//
// Why by words: a failure reaches people as text, put together by whoever knows the key, the address and the system's answer. The words
// that count here are the system's and OpenSSL's own, which are the same everywhere (no program of ours sets a locale), and ours,
// which the tests of this table hold on to.

import PikoText

/// Advice for failures.
public enum Hints {
    /// One kind of failure.
    struct Row: Sendable {
        /// All of these are in the message.
        var words: [String]
        /// One of these is, too; empty: nothing more is asked.
        var oneOf: [String] = []
        var hint: String
        /// Whether the hint tells the reader to change a setting of the agent.
        var namesSetting = false
    }

    /// How `piko login` and `piko status` begin a failure to connect. They take no settings, so hints that name one are left out.
    public static let loginFailure = "cannot log in to "

    /// What to do about a failure with that message; nil: nothing is known that the message does not say.
    public static func hint(for message: String) -> String? {
        // These say by themselves what to do, and quote answers that are not the server's.
        if message.hasPrefix("proxy ") && message.contains("status ") { return nil }
        if message == "timeout" { return unanswered }
        // A configuration speaks of timeouts and the like without anybody's having connected.
        let rows = message.hasPrefix("config: ") ? local : local + remote
        let found = rows.first { row in
            row.words.allSatisfy(message.contains) && (row.oneOf.isEmpty || row.oneOf.contains(where: message.contains))
        }
        if found?.namesSetting == true, message.hasPrefix(loginFailure) { return nil }
        return found?.hint
    }

    /// The message, and the hint on a line of its own if there is one: for standard error.
    public static func lines(_ message: String) -> String {
        "\(message)\n" + (hint(for: message).map { "hint: \($0)\n" } ?? "")
    }

    /// The connection stands, and the request to upgrade it was not answered.
    static let unanswered = """
        the connection was accepted but got no response: the port may use TLS (use https://), may not be a Piko server, or the \
        server is overloaded
        """

    // The first row that fits counts.

    /// About this machine and its files.
    static let local = ioUring + binding + certificates
    /// About the other side and the way to it.
    static let remote = statuses + connecting

    private static let ioUring = [
        Row(
            words: ["io_uring", "Operation not permitted"],
            hint: """
                allow io_uring_setup, io_uring_enter and io_uring_register in the container's seccomp profile, and set the sysctl \
                kernel.io_uring_disabled to 0; or use epoll, which also works but makes more system calls
                """),
        Row(
            words: ["io_uring", "Cannot allocate memory"],
            hint: "raise the locked memory limit: ulimit -l, LimitMEMLOCK= in systemd, or --ulimit memlock= for a container"),
        Row(
            words: ["io_uring", "Function not implemented"],
            hint: "this kernel has no io_uring, or a sandbox (gVisor, a seccomp profile) hides it; epoll also works but makes more system calls"),
    ]

    private static let binding = [
        Row(
            words: [], oneOf: [":443: Address already in use", ":80: Address already in use"],
            hint: "another process listens there: ss -ltnp shows which; to run Piko behind Caddy or nginx, see docs/gateways.md#one-machine"),
        Row(
            words: ["Address already in use"],
            hint: "another process listens there: ss -ltnp shows which; stop it, or choose another address"),
        Row(
            words: ["control_socket", "Permission denied"],
            hint: "make the control socket's folder writable for the server's user, or change server.control_socket"),
        Row(
            words: ["isten on", "Permission denied"],
            hint: """
                ports below the sysctl net.ipv4.ip_unprivileged_port_start (1024) need CAP_NET_BIND_SERVICE: use setcap, \
                AmbientCapabilities= in systemd, socket activation, or a higher port
                """),
        Row(
            words: ["Cannot assign requested address"], oneOf: ["isten on", "bind"],
            hint: "this machine has no such address (ip addr shows them); omit the host to listen on all addresses"),
        Row(
            words: ["Too many open files"],
            hint: "raise the open file limit: ulimit -n, LimitNOFILE= in systemd, or --ulimit nofile= for a container"),
    ]

    private static let certificates = [
        Row(
            words: ["certificate"], oneOf: TLSAdvice.unknownIssuer,
            hint: """
                the certificate is not signed by a trusted CA: \(TLSAdvice.inspection); for a private CA, set root_cas to its file \
                (connect.tls.root_cas for the server); also check that the other side sends its full chain
                """,
            namesSetting: true),
        Row(
            words: ["certificate is not for"],
            hint: "connect with a name that is in the certificate, set tls.server_name to one, or get a certificate for this name",
            namesSetting: true),
        Row(words: ["certificate has expired"], hint: "renew it; if it should still be valid, check this machine's clock"),
        Row(
            words: ["certificate is not yet valid"],
            hint: """
                the clock of this machine is behind or not set yet, or the issuer's clock is ahead; a device without a clock battery \
                needs NTP first, and the agent keeps retrying
                """),
        Row(
            words: ["the server does not speak TLS"],
            hint: "use an http:// URL, or the port that speaks TLS"),
        Row(
            words: ["refused the TLS handshake"], oneOf: ["certificate required", "handshake failure", "bad certificate", "unknown CA"],
            hint: "the other side requires a client certificate: set cert and key to one signed by a CA in its client_cas",
            namesSetting: true),
        Row(words: ["the key does not fit the certificate"], hint: "cert and key don't belong together; the port's own certificate must come first in the file"),
    ]

    private static let statuses = [
        Row(words: ["status 401", "your invite covers"], hint: "use one of those names"),
        Row(words: ["status 401", "your invite"], hint: "ask the operator for a new one from piko users invite"),
        Row(words: ["your invite has a limit"], hint: "stop one of your agents, or ask the operator for piko users change --max-endpoints"),
        // Revoking an invite by SSH key removes its token.
        Row(words: ["/var/lib/piko-ssh/", "No such file"], hint: "your invite is revoked; ask the operator for a new one"),
        Row(words: ["status 401", "the token is revoked"], hint: "ask the operator for a new token"),
        Row(words: ["status 401", "enrolment token is revoked"], hint: "the operator has revoked this device, or stopped its enrolment"),
        Row(words: ["status 403", "this prefix"], hint: "ask the operator for another enrolment token"),
        Row(words: ["status 401", "expired token"], hint: "get a new token; connect.token_file is read again for each connection"),
        Row(words: ["status 401", "endpoint not permitted"], hint: "the token's claim piko.endpoints does not name this endpoint"),
        Row(words: ["status 401", "unknown tenant"], hint: "set --connect.tenant-id to the name of a tenant that the server has"),
        Row(
            words: ["status 401", "invalid token"],
            hint: "the server's log says why it rejected the token (cause); a tenant's token also needs --connect.tenant-id"),
        Row(words: ["status 401", "missing authorization"], hint: "the server requires a token: set connect.token_file"),
        Row(
            words: ["status 401"],
            hint: "the server rejected the token: wrong key, issuer, audience or dates; its log says which (cause)"),
        Row(words: ["status 403"], hint: "an access list or a proxy in front of the server denies the request; a bad token would get 401"),
        Row(
            words: ["status 404"],
            hint: "this is not the upstream port (8001 by default; 8000 is for clients, 8002 for administration), or the path of connect.url is wrong"),
        Row(words: ["status 400"], hint: "this may be the port for clients (8000) instead of the upstream port (8001), or a TLS port: try https://"),
        Row(words: ["status 502"], hint: "this may be the port for clients (8000) instead of the upstream port (8001), or a load balancer can't reach any server"),
        Row(words: ["status 429"], hint: "a limit of the token (piko.limits) or of the server is reached; the agent tries again"),
        Row(words: ["status 503"], hint: "the server accepts no agents while it drains or is at upstream.limits.max_tunnels; the agent tries again"),
        Row(
            words: ["not that of a WebSocket"],
            hint: "a proxy blocks the upgrade; it must forward the Connection and Upgrade headers for /piko/v1/"),
        Row(
            words: ["does not offer the direct transport"],
            hint: "set connect.transport to auto, or upstream.direct.enabled at the server; a proxy that drops X-Piko-Transport has the same effect"),
    ]

    private static let connecting = [
        Row(
            words: ["Connection refused"],
            hint: "nothing listens there: check that this is the right port and that the program is running"),
        Row(
            words: [], oneOf: ["Name or service not known", "No address associated", "nodename nor servname"],
            hint: "the name can't be resolved: check its spelling, /etc/resolv.conf and /etc/hosts"),
        Row(words: ["Temporary failure in name resolution"], hint: "the name server does not answer: check /etc/resolv.conf and the network"),
        Row(
            words: [], oneOf: ["No route to host", "Network is unreachable", "Network unreachable"],
            hint: "this machine can't reach that address: check its routes and firewalls; if the network requires a proxy, set connect.proxy_url",
            namesSetting: true),
        Row(
            words: [], oneOf: ["timed out", "too long"],
            hint: "no response: check the address and any firewall; if the network requires a proxy, set connect.proxy_url",
            namesSetting: true),
    ]
}
