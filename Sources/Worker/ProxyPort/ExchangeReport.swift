// Counts and logs the requests of one client connection.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// What counters and the access log need beyond the connection's own summary.
struct ExchangeReport: ~Copyable {
    /// Bytes that are already in the tenant's usage.
    var counted = CountedBytes()
    /// The request went back to the node that sent it, and that node counts it.
    var isDeclined = false
    var log = RequestLog(.proxyAccess)

    mutating func begin() { (counted, isDeclined) = (CountedBytes(), false) }

    /// The exchange is over.
    mutating func finish(_ client: ProxyConnection) {
        let (telemetry, summary, isNode) = (client.port.telemetry, Self.blamed(client), client.request.origin.isNode)
        // A sibling that relayed the request never learns this reason.
        if let reason = summary.reason, telemetry.accessLog.refusals.isDue(client.context.loop.now) {
            telemetry.log.warn(.proxy, "response refused") {
                if let endpoint = client.request.target.serving { $0.field("endpoint-id", endpoint.name) }
                $0.field("err", reason)
            }
        }
        if client.isRelayed { return }
        // A request without a response is not in this node's total, so it must not be subtracted from it.
        if isNode, isDeclined || summary.status != 0 { telemetry.nodeRequest(status: isDeclined ? 0 : summary.status) }
        if isDeclined { return telemetry.requestMoved() }
        let judged = Self.forHealth(summary, of: client)
        telemetry.requestFinished(client.head.method, judged, client.request.countedEndpoint, client.trace, counted: counted)
        // After the request is counted: that marks its endpoint as known, even if the route has just been forgotten.
        if !isNode, !summary.wasUpgraded, let cause = judged.failure, !Self.isSentToAdminHost(client) {
            telemetry.requestFailed(cause, client.request.target.serving, wasCut: judged.wasCut) { Self.example(client) }
        }
        counted = .all
        guard telemetry.accessLog.isEnabled else { return }
        if client.request.target.tcp != nil {
            return telemetry.accessLog.connection(Self.entry(client, summary), requestID: Self.requestID(client))
        }
        telemetry.accessLog.request(of: client, Self.explained(summary, client), hidden: Visit.hiddenNames(client), log)
        log.forgetResponse()
    }

    /// The request goes on to another endpoint of its route. For alerts, it has failed at the one that it leaves.
    static func movedOn(_ client: ProxyConnection, from endpoint: Endpoint?, after error: HTTPError) {
        guard let endpoint, let cause = error.cause else { return }
        client.port.telemetry.requestMovedOn(from: endpoint, status: error.status, cause) {
            var example = example(client)
            example.status = error.status
            return example
        }
    }

    /// A browser has tried a site's connection for `admin.host`. It now opens a new one, so nothing has failed.
    private static func isSentToAdminHost(_ client: ProxyConnection) -> Bool {
        client.summary.status == 421 && client.withHeadBytes { client.port.entrances.roles.isForAdmins(client.head, $0) }
    }

    /// The summary, with Piko's own faults taken off the service.
    private static func blamed(_ client: ProxyConnection) -> ExchangeSummary {
        var summary = client.summary
        guard summary.outcome == .service else { return summary }
        if summary.cause == nil, summary.failure == .serviceDisconnected {
            summary.cause = Blame(client.router.route, client.port).cutResponse
        }
        if summary.cause?.isOfServer == true { summary.outcome = .gateway }
        return summary
    }

    /// A client that stopped reading and was cut for memory says nothing about its endpoint's health.
    @inline(__always)
    private static func forHealth(_ summary: ExchangeSummary, of client: ProxyConnection) -> ExchangeSummary {
        guard summary.wasCut, summary.failure?.isOfEndpoint == true, client.port.overload.memory.hasStalled(client) else { return summary }
        var summary = summary
        summary.cause = .clientTimeout
        return summary
    }

    /// Tells the `StallWatch` how long an agent of this worker took. Call it before the router forgets the agent.
    static func noteWait(_ client: ProxyConnection) {
        guard client.router.route.servedBy != nil, let endpoint = client.request.target.serving else { return }
        let (telemetry, summary, now) = (client.port.telemetry, client.summary, client.context.loop.now)
        if let firstByte = summary.firstByte, summary.status != 504 {
            telemetry.stalls.answered(endpoint.name, after: firstByte - summary.waitBegan, at: now)
        } else if summary.outcome == .client, summary.status == 0, !client.hasBodyToSend, !client.head.isGRPC {
            telemetry.stalls.gaveUp(StallWatch.Wait(endpoint: endpoint.name, since: summary.waitBegan), at: now)
        }
    }

    /// Counts a request that becomes a TCP stream, and returns the start of its log line.
    static func upgraded(_ client: ProxyConnection) -> (entry: AccessEntry, requestID: [UInt8])? {
        if client.isRelayed { return nil }
        let telemetry = client.port.telemetry
        var summary = client.summary
        summary.status = 101
        if client.request.origin.isNode { telemetry.nodeRequest(status: 101) }
        telemetry.requestFinished(client.head.method, summary, client.request.countedEndpoint)
        return telemetry.accessLog.isEnabled ? (entry(client, summary), requestID(client)) : nil
    }

    /// A sibling or node has accepted the client's TCP stream, which now runs as this exchange.
    static func streamRelayed(_ client: ProxyConnection) {
        let log = client.port.telemetry.accessLog
        if !client.isRelayed, log.isEnabled { log.connectionOpened(entry(client, client.summary), requestID: requestID(client)) }
    }

    private static func explained(_ summary: ExchangeSummary, _ client: ProxyConnection) -> ExchangeSummary {
        var summary = summary
        if summary.cause == .ambiguousEndpoint, case .severalTenants? = client.request.target.choice {
            summary.reason = "several tenants have the endpoint, and the request names none"
        }
        return summary
    }

    private static func entry(_ client: ProxyConnection, _ summary: ExchangeSummary) -> AccessEntry {
        AccessEntry(
            client: client.clientAddress, endpoint: client.request.target.serving, token: client.request.identity,
            way: client.router.route.way, trace: client.trace, summary: explained(summary, client),
            duration: client.context.loop.now - summary.started)
    }

    private static func requestID(_ client: ProxyConnection) -> [UInt8] {
        guard let range = client.trace.requestID else { return [] }
        return client.withHeadBytes { [UInt8](copying: $0.extracting(range)) }
    }

    private static func example(_ client: ProxyConnection) -> FailureExample {
        let host = client.clientAddress.hostText
        var example = FailureExample(
            status: client.summary.status, address: host.isEmpty ? client.clientText : String(decoding: host, as: UTF8.self))
        func text(_ bytes: Span<UInt8>) -> String { ReservedPath.text(bytes.extracting(first: FailureExample.textBytesMax)) ?? "" }
        client.withHeadBytes { bytes in
            example.method = text(bytes.extracting(client.head.methodRange))
            let path = bytes.extracting(client.head.path(in: bytes))
            example.path = text(path.extracting(LoggedPath.range(in: path)))
            if let range = client.trace.requestID { example.requestID = text(bytes.extracting(range)) }
        }
        return example
    }
}
