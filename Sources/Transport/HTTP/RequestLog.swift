// The access log's line of one HTTP request, in the worker and in the agent.

public import PikoBase
internal import PikoMemory
internal import PikoReactor
public import PikoTelemetry
public import PikoWire

/// What only the program knows of a request.
public struct LoggedRequest {
    let summary: ExchangeSummary
    let endpoint: String
    /// The names of the headers that rules set.
    let hidden: [String]
    /// Set if the client speaks HTTP/2.
    let stream: HTTP2Channel?

    public init(_ summary: ExchangeSummary, endpoint: String, hidden: [String], stream: HTTP2Channel? = nil) {
        self.summary = summary
        self.endpoint = endpoint
        self.hidden = hidden
        self.stream = stream
    }
}

/// Logs the requests of one connection. It keeps each response's head, which would be gone by then.
public struct RequestLog: ~Copyable {
    private let subsystem: Subsystem
    private var responseFields: [HeaderField] = []
    private var responseBytes = ByteBuffer()
    private var hasServed = false

    public init(_ subsystem: Subsystem) { self.subsystem = subsystem }

    public mutating func keep(response head: borrowing Head, _ bytes: Span<UInt8>) {
        responseFields = head.fields
        responseBytes.removeAll()
        responseBytes.append(bytes)
    }

    /// Many connections serve one request and then idle, so memory is kept only from the second on.
    public mutating func forgetResponse() {
        responseFields = []
        if !exchange(&hasServed, with: true) { responseBytes = ByteBuffer() }
    }

    /// Writes the line, if it is wanted. `parties` adds the fields that follow the client's address.
    public func write(
        _ request: LoggedRequest, on connection: HTTPConnection, to logger: Logger, _ settings: AccessLogSettings,
        client: @autoclosure () -> IPAddress?, parties: (inout LogLine) -> Void
    ) {
        let (summary, head, trace) = (request.summary, connection.head, connection.trace)
        let level = settings.level(status: summary.status)
        let number = trace.isKnown ? trace.low : connection.context.traceNumbers.next()
        guard logger.isEnabled(level, subsystem),
            settings.wants(status: summary.status, isCompleted: summary.outcome == .completed, number: number)
        else { return }
        let (status, duration) = (summary.loggedStatus, connection.context.loop.now - summary.started)
        let proto: StaticString = request.stream != nil ? "HTTP/2.0" : head.minorVersion == 0 ? "HTTP/1.0" : "HTTP/1.1"
        var filter = settings.requestHeaders
        if !request.hidden.isEmpty { filter.hide(request.hidden) }
        let address = client()
        connection.withHeadBytes { bytes in
            let method = bytes.extracting(head.methodRange)
            let host = bytes.extracting(head.hostRange ?? 0..<0)
            let target = bytes.extracting(head.originTarget)
            if settings.isCombined {
                let entry = CombinedEntry(client: address, proto: proto, status: status, bytes: summary.responseBodyBytes)
                return logger.combined(
                    level, subsystem, entry, method: method, target: target, referer: bytes.extracting(Self.shown(.referer, head, filter)),
                    userAgent: bytes.extracting(Self.shown(.userAgent, head, filter)))
            }
            if logger.isForPeople {
                let brief = BriefRequest(status: status, duration: duration, endpoint: request.endpoint, cause: summary.failure)
                return logger.brief(level, subsystem, brief, method: method, host: host, target: target)
            }
            logger.log(level, subsystem, "request") { line in
                if let address { line.field("client_addr", address) }
                parties(&line)
                line.outcome(summary)
                if let status = request.stream?.grpcStatus { line.field("grpc_status", status) }
                line.trace(trace, requestID: bytes.extracting(trace.requestID ?? 0..<0))
                line.beginObject("request")
                line.request(proto: proto, method: method, host: host, target: target)
                line.headers("request_headers", filter, head.fields, in: bytes)
                line.headers("response_headers", settings.responseHeaders, responseFields, in: responseBytes.span)
                line.field("status", status)
                line.field("duration", duration)
                line.endObject()
            }
        }
    }

    /// Where the value of a header lies that the lists don't leave out. Empty if there is none.
    private static func shown(_ known: KnownHeader, _ head: Head, _ filter: HeaderFilter) -> Range<Int> {
        guard let value = head.firstValue(of: known), filter.logs(known.name) else { return 0..<0 }
        return value
    }
}

extension ExchangeSummary {
    /// A client that has left before any response gets nginx's 499.
    public var loggedStatus: Int { status == 0 ? 499 : status }
}

extension LogLine {
    /// Adds what a request or a connection has carried, and how it ended.
    public mutating func outcome(_ summary: ExchangeSummary) {
        field("bytes_in", summary.requestBodyBytes)
        field("bytes_out", summary.responseBodyBytes)
        if let first = summary.firstByte { field("ttfb", first - summary.started) }
        field("outcome", summary.outcome.name)
        if let reason = summary.reason { field("reason", reason) }
        if let cause = summary.failure { field("cause", cause.name) }
    }

    /// `requestID`: the one that the request has brought, or nothing.
    public mutating func trace(_ trace: RequestTrace, requestID: Span<UInt8>) {
        let id = trace.id
        if !requestID.isEmpty {
            field("request_id", requestID)
        } else if trace.isComplete {
            field("request_id", id.span)
        }
        if trace.isKnown { field("trace_id", id.span) }
    }

    fileprivate mutating func headers(_ name: StaticString, _ filter: HeaderFilter, _ fields: [HeaderField], in bytes: Span<UInt8>) {
        headers(name, filter, in: bytes, count: fields.count) { LoggedHeader(name: fields[$0].name, value: fields[$0].value) }
    }
}
