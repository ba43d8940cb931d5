// One tunnel through a proxy: what is asked for, and what people are told when there is none: which proxy, who named it, what it
// said, and what to do. Nothing here shows the credentials to anybody but the proxy.

package import PikoConfig
package import PikoTransport
internal import PikoWire

/// What is asked of the proxy to which the dialer connects.
package struct ProxyTunnel {
    package let proxy: NamedProxy
    private let server: ServerURL
    /// Nil for a command that connects once.
    var logins: ProxyLogins?

    package init(proxy: NamedProxy, to server: ServerURL) {
        self.proxy = proxy
        self.server = server
    }

    /// The server's "host:port".
    package var target: String { AddressText.join(server.host, server.port) }

    package var request: ProxyRequest {
        let credentials = proxy.proxy.credentials
        switch proxy.proxy.kind {
        case .http:
            return .http(ConnectRequest(target: target, credentials: credentials.map { "\($0.user):\($0.password)" }))
        case .socks5:
            return .socks(SOCKSHandshake(host: server.host, port: server.port, credentials: credentials.map { ($0.user, $0.password) }))
        }
    }

    /// "proxy HOST:PORT (connect.proxy_url)", as messages begin.
    private var name: String { "proxy \(proxy.proxy.authority) (\(proxy.source))" }

    /// What people are told of a failure on the way to the proxy.
    package func error(_ failure: DialError) -> DialError { .proxy("\(name): \(failure)") }

    /// What people are told of a failure of CONNECT.
    package func error(_ failure: ConnectFailure) -> DialError {
        switch failure {
        case .refused(407, _):
            .proxy(
                proxy.proxy.credentials == nil
                    ? "\(name) asks for credentials: status 407; add them to \(proxy.source) (http://USER:PASSWORD@HOST:PORT)"
                    : "\(name) rejected the credentials: status 407; correct them in \(proxy.source); only Basic authentication is supported"
            )
        case .refused(let status, let reason):
            .proxy("\(name) did not connect to \(target): status \(status)\(reason.isEmpty ? "" : " \(reason)")\(Self.advice(status))")
        case .malformed(let what): .proxy("\(name): \(what); is it an HTTP proxy?")
        case .socks(let failure): .proxy("\(name)\(text(of: failure))")
        // OpenSSH reports an unreachable server in this way.
        case .closed where proxy.proxy.kind == .socks5:
            .proxy("\(name) closed the connection before it answered CONNECT; it must speak SOCKS5, and be able to reach \(target)")
        case .closed: .proxy("\(name) closed the connection before it answered CONNECT; is it an HTTP proxy?")
        case .timeout where proxy.proxy.kind == .socks5: .proxy("\(name) did not answer CONNECT in time; is it a SOCKS5 proxy?")
        case .timeout: .proxy("\(name) did not answer CONNECT in time")
        }
    }

    /// What follows the proxy's name.
    private func text(of failure: SOCKSFailure) -> String {
        switch failure {
        case .noMethod where proxy.proxy.credentials == nil:
            " asks for credentials; add them to \(proxy.source) (socks5://USER:PASSWORD@HOST:PORT)"
        case .noMethod: " accepts no password from this client; it must allow SOCKS5 with a user and password, or without authentication"
        case .wrongPassword: " rejected the credentials; correct them in \(proxy.source)"
        case .refused(let status): " did not connect to \(target): SOCKS status \(status)\(Self.advice(socksStatus: status))"
        case .malformed: ": the answer is not SOCKS5; for an HTTP proxy, write http://HOST:PORT"
        case .fieldTooLong: ": the server's name is too long for SOCKS5; check connect.url"
        }
    }

    var withheld: DialError {
        let rejection = error(proxy.proxy.kind == .http ? ConnectFailure.refused(status: 407, reason: "") : .socks(.wrongPassword))
        return .proxy("\(rejection); they are retried rarely, so that the account is not locked; restart to retry now")
    }

    private static func advice(_ status: Int) -> String {
        switch status {
        case 403, 405, 501: "; it must allow CONNECT to that host and port"
        case 502, 503, 504: "; it must be able to look up and reach that host"
        default: ""
        }
    }

    /// The statuses are those of RFC 1928 section 6.
    private static func advice(socksStatus status: UInt8) -> String {
        switch status {
        case 1: " (general failure)\(advice(502))"
        case 2: " (not allowed)\(advice(403))"
        case 3: " (network unreachable)\(advice(502))"
        case 4: " (host unreachable)\(advice(502))"
        case 5: " (connection refused); check that the server runs at that port"
        case 6: " (TTL expired)\(advice(502))"
        case 7: " (command not supported)\(advice(403))"
        case 8: " (address type not supported); it must accept host names and the server's address family"
        default: ""
        }
    }
}

extension ConnectFailure {
    var rejectsCredentials: Bool {
        switch self {
        case .refused(407, _), .socks(.wrongPassword): true
        default: false
        }
    }

    /// Whether another address of the proxy's name may work. All of them share their rules and accounts.
    var isOutage: Bool {
        switch self {
        case .timeout, .closed: true
        case .refused(let status, _): status >= 500
        case .socks(.refused(let status)): [1, 3, 4, 5, 6].contains(status)
        case .malformed, .socks: false
        }
    }
}
