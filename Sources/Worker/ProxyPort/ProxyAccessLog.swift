// The proxy port's access log: a line for each request, and two for each TCP connection. What the line of a request has
// in its object `request` is the same in all programs (Telemetry/AccessLog.swift); what only the gateway knows stands beside it, and
// before it, so that long headers leave it whole.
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

/// What the gateway knows of a request or connection.
struct AccessEntry {
    var client: PeerAddress
    var endpoint: Endpoint?
    /// Whom the client's token stands for.
    var token: TokenIdentity?
    var way: RequestWay
    var trace: RequestTrace
    var summary: ExchangeSummary
    var duration: Duration
    /// Of the trace, or any: it decides whether the line is written.
    var number: UInt64
    var isHTTP2 = false
    /// Of a gRPC call.
    var grpcStatus: Int?

    /// Of a TCP connection that is over: what it carried, with `early` bytes of the client before.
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
    func request(
        _ entry: AccessEntry, _ head: borrowing Head, _ bytes: Span<UInt8>, hidden: [String], response answered: [HeaderField],
        responseBytes: Span<UInt8>
    ) {
        let summary = entry.summary
        guard let level = level(summary),
            settings.wants(status: summary.status, isCompleted: summary.outcome == .completed, number: entry.number)
        else { return }
        let status = summary.status == 0 ? AccessLogSettings.statusOfNone : summary.status
        let proto: StaticString = entry.isHTTP2 ? "HTTP/2.0" : head.minorVersion == 0 ? "HTTP/1.0" : "HTTP/1.1"
        var filter = settings.requestHeaders
        if !hidden.isEmpty { filter.hide(hidden) }
        if settings.isCombined {
            let line = CombinedEntry(client: entry.client.ip, proto: proto, status: status, bytes: summary.responseBodyBytes)
            log.combined(
                level, .proxyAccess, line, method: bytes.extracting(head.methodRange), target: bytes.extracting(head.originTarget),
                referer: bytes.extracting(shown(.referer, head, filter)), userAgent: bytes.extracting(shown(.userAgent, head, filter)))
            return
        }
        if log.isForPeople {
            let brief = BriefRequest(status: status, duration: entry.duration, endpoint: entry.endpoint?.name ?? "", cause: summary.failure)
            log.brief(
                level, .proxyAccess, brief, method: bytes.extracting(head.methodRange), host: bytes.extracting(head.hostRange ?? 0..<0),
                target: bytes.extracting(head.originTarget))
            return
        }
        log.log(level, .proxyAccess, "request") { line in
            write(entry, requestID: bytes.extracting(entry.trace.requestID ?? 0..<0), to: &line)
            line.beginObject("request")
            line.request(
                proto: proto, method: bytes.extracting(head.methodRange), host: bytes.extracting(head.hostRange ?? 0..<0),
                target: bytes.extracting(head.originTarget))
            let fields = head.fields
            line.headers("request_headers", filter, in: bytes, count: fields.count) { index in
                LoggedHeader(name: fields[index].name, value: fields[index].value)
            }
            line.headers("response_headers", settings.responseHeaders, in: responseBytes, count: answered.count) { index in
                LoggedHeader(name: answered[index].name, value: answered[index].value)
            }
            line.field("status", status)
            line.field("duration", entry.duration)
            line.endObject()
        }
    }

    /// Where the value of a header lies that the lists don't leave out; empty when there is none.
    private func shown(_ known: KnownHeader, _ head: borrowing Head, _ filter: PikoTelemetry.HeaderFilter) -> Range<Int> {
        guard let value = head.firstValue(of: known), filter.logs(known.name) else { return 0..<0 }
        return value
    }

    /// A TCP connection begins. A worker that is killed writes no line at its end.
    func connectionOpened(_ entry: AccessEntry, requestID: [UInt8]) {
        guard let level = level(entry.summary) else { return }
        log.log(level, .proxyAccess, "stream opened") { line in
            writeParties(entry, to: &line)
            writeTrace(entry, requestID: requestID.span, to: &line)
        }
    }

    /// A TCP connection is over, or was refused.
    func connection(_ entry: AccessEntry, requestID: [UInt8]) {
        guard let level = level(entry.summary) else { return }
        log.log(level, .proxyAccess, "connection") { line in
            write(entry, requestID: requestID.span, to: &line)
            if entry.summary.status != 101 {
                line.field("status", entry.summary.status == 0 ? AccessLogSettings.statusOfNone : entry.summary.status)
            }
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

    /// What stands beside `request`. `requestID`: the one that the request brought, or nothing.
    private func write(_ entry: AccessEntry, requestID: Span<UInt8>, to line: inout LogLine) {
        writeParties(entry, to: &line)
        writeOutcome(entry, to: &line)
        writeTrace(entry, requestID: requestID, to: &line)
    }

    @inline(__always)
    private func writeParties(_ entry: AccessEntry, to line: inout LogLine) {
        if let address = entry.client.ip { line.field("client_addr", address) }
        if let endpoint = entry.endpoint {
            line.field("endpoint-id", endpoint.ownName)
            if !endpoint.tenant.isEmpty { line.field("tenant-id", String(decoding: endpoint.tenant, as: UTF8.self)) }
        }
        if let token = entry.token { line.token(subject: token.subject, id: token.id) }
        line.field("node-id", node)
        switch entry.way {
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

    @inline(__always)
    private func writeOutcome(_ entry: AccessEntry, to line: inout LogLine) {
        let summary = entry.summary
        line.field("bytes_in", summary.requestBodyBytes)
        line.field("bytes_out", summary.responseBodyBytes)
        if let first = summary.firstByte { line.field("ttfb", first - summary.started) }
        line.field("outcome", summary.outcome.name)
        if let reason = summary.reason { line.field("reason", reason) }
        if let cause = summary.failure { line.field("cause", cause.name) }
        if let status = entry.grpcStatus { line.field("grpc_status", status) }
    }

    @inline(__always)
    private func writeTrace(_ entry: AccessEntry, requestID: Span<UInt8>, to line: inout LogLine) {
        let trace = entry.trace.id
        if !requestID.isEmpty {
            line.field("request_id", requestID)
        } else if entry.trace.isComplete {
            line.field("request_id", trace.span)
        }
        if entry.trace.isKnown { line.field("trace_id", trace.span) }
    }
}

extension AccessLogSettings {
    fileprivate init(_ config: AccessLogConfig) {
        self.init(
            isDisabled: config.isDisabled, level: config.level,
            requestHeaders: PikoTelemetry.HeaderFilter(
                allow: config.requestHeaders.allowList, block: config.requestHeaders.blockList, showsSecrets: config.showsSecrets),
            responseHeaders: PikoTelemetry.HeaderFilter(
                allow: config.responseHeaders.allowList, block: config.responseHeaders.blockList, showsSecrets: config.showsSecrets),
            isCombined: config.form == .combined, sample: config.sample)
    }
}
