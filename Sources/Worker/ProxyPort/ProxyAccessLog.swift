// The proxy port's access log: a line for each request, and two for each TCP connection. A request's line is the same in all
// programs (`RequestLog`). What only the gateway knows comes first, so that long headers leave it whole.
//
// Who relays a request to a sibling or another node writes its line: a sibling writes none, another node one of its own with the same
// trace.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoTelemetry
import PikoTransport
import PikoWire

/// What a request went over.
enum RequestWay {
    /// Nothing: it was answered here.
    case none
    /// A stream of a session of this worker.
    case session(UInt64)
    /// A data connection of this worker, of the pool that is registered under that number.
    case data(UInt64)
    /// Another worker of this node.
    case sibling(UInt32)
    /// Another node.
    case node(String)
}

/// What the gateway knows of a TCP connection.
struct AccessEntry {
    var client: PeerAddress
    var endpoint: Endpoint?
    /// Whom the client's token stands for.
    var token: TokenIdentity?
    var way: RequestWay
    var trace: RequestTrace
    var summary: ExchangeSummary
    var duration: Duration

    /// It is over: what it carried, with `early` bytes of the client before.
    mutating func end(_ outcome: RelayOutcome, early: Int, duration: Duration) {
        summary.noteEnd(outcome, early: (request: early, response: 0))
        self.duration = duration
    }
}

/// Writes the lines.
final class ProxyAccessLog {
    private let log: Logger
    private var settings: AccessLogSettings
    private let node: String
    /// Warnings of refused responses: services may send any number of them, and each has its reason in the access log.
    var refusals = WarningLimit()
    private var tenantWarning = WarningLimit()

    init(_ log: Logger, _ config: AccessLogConfig, node: String) {
        self.log = log
        self.node = node
        settings = AccessLogSettings(config)
    }

    /// Applies a new configuration.
    func configure(_ config: AccessLogConfig) { settings = AccessLogSettings(config) }

    /// A request can't be served since it names no tenant, and several have the endpoint.
    func warnOfTenants(_ endpoint: String, _ now: Instant) {
        guard tenantWarning.isDue(now) else { return }
        log.warn(.proxy, "several tenants have the endpoint; clients must name one with x-piko-tenant-id or by its domain") {
            $0.field("endpoint-id", endpoint)
        }
    }

    /// Whether lines are written at all.
    var isEnabled: Bool { !settings.isDisabled && log.isEnabled(settings.level(status: 500), .proxyAccess) }

    /// Whether response heads must be kept for the lines.
    var keepsResponses: Bool { isEnabled && !settings.isCombined }

    /// The level of a line that is wanted; nil: it is not.
    private func level(_ summary: ExchangeSummary) -> LogLevel? {
        let level = settings.level(status: summary.status)
        return !settings.isDisabled && log.isEnabled(level, .proxyAccess) ? level : nil
    }

    /// A request is over. `hidden`: the names of its headers that rules set.
    func request(of client: ProxyConnection, _ summary: ExchangeSummary, hidden: [String], _ requestLog: borrowing RequestLog) {
        let endpoint = client.request.target.serving
        let request = LoggedRequest(summary, endpoint: endpoint?.name ?? "", hidden: hidden, stream: client.http2?.stream)
        requestLog.write(request, on: client, to: log, settings, client: client.clientAddress.ip) {
            writeParties(endpoint, client.request.identity, client.router.route.way, to: &$0)
        }
    }

    /// A TCP connection begins. A worker that is killed writes no line at its end.
    func connectionOpened(_ entry: AccessEntry, requestID: [UInt8]) {
        guard let level = level(entry.summary) else { return }
        log.log(level, .proxyAccess, "stream opened") { line in
            writeParties(entry, to: &line)
            line.trace(entry.trace, requestID: requestID.span)
        }
    }

    /// A TCP connection is over, or was refused.
    func connection(_ entry: AccessEntry, requestID: [UInt8]) {
        guard let level = level(entry.summary) else { return }
        log.log(level, .proxyAccess, "connection") { line in
            writeParties(entry, to: &line)
            line.outcome(entry.summary)
            line.trace(entry.trace, requestID: requestID.span)
            if entry.summary.status != 101 { line.field("status", entry.summary.loggedStatus) }
            line.field("duration", entry.duration)
        }
    }

    /// A UDP flow is over.
    func flow(_ fields: (inout LogLine) -> Void) {
        guard !settings.isDisabled else { return }
        log.log(settings.level(status: 200), .proxyAccess, "flow") { line in
            fields(&line)
            line.field("node-id", node)
        }
    }

    private func writeParties(_ entry: AccessEntry, to line: inout LogLine) {
        if let address = entry.client.ip { line.field("client_addr", address) }
        writeParties(entry.endpoint, entry.token, entry.way, to: &line)
    }

    private func writeParties(_ endpoint: Endpoint?, _ token: TokenIdentity?, _ way: RequestWay, to line: inout LogLine) {
        if let endpoint {
            line.field("endpoint-id", endpoint.ownName)
            if !endpoint.tenant.isEmpty { line.field("tenant-id", String(decoding: endpoint.tenant, as: UTF8.self)) }
        }
        if let token { line.token(subject: token.subject, id: token.id) }
        line.field("node-id", node)
        switch way {
        case .none: break
        case .session(let number):
            line.field("transport", "mux" as StaticString)
            line.field("tunnel", number)
        case .data(let number):
            line.field("transport", "direct" as StaticString)
            line.field("tunnel", number)
        case .sibling(let worker): line.field("to-worker", UInt64(worker))
        case .node(let other): line.field("to-node-id", other)
        }
    }
}

extension AccessLogSettings {
    fileprivate convenience init(_ config: AccessLogConfig) {
        self.init(
            isDisabled: config.isDisabled, level: config.level,
            requestHeaders: PikoTelemetry.HeaderFilter(
                allow: config.requestHeaders.allowList, block: config.requestHeaders.blockList, showsSecrets: config.showsSecrets),
            responseHeaders: PikoTelemetry.HeaderFilter(
                allow: config.responseHeaders.allowList, block: config.responseHeaders.blockList, showsSecrets: config.showsSecrets),
            isCombined: config.form == .combined, sample: config.sample)
    }
}
