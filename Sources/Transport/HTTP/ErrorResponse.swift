// The response to a request that failed in Piko: JSON, or a page for a browser.

internal import PikoBase
internal import PikoMemory
internal import PikoWire

/// The parts of that response.
struct ErrorResponse: ~Copyable {
    private(set) var contentType: StaticString = "application/json"
    private(set) var body = ByteBuffer()
    /// Whole field lines.
    private(set) var fields: [UInt8]

    init(_ error: HTTPError) {
        fields = Array(Self.fields(of: error.status).utf8)
        if error.cause == .overloaded { fields += "Retry-After: 5\r\n".utf8 }
        if let hint = error.hint { fields += "x-piko-hint: \(hint)\r\n".utf8 }
        if error.cause == .notHTTP { ErrorBody.writeNotHTTP(into: &body) } else { ErrorBody.write(error.reason, into: &body) }
    }

    /// The response that suits the client of the connection's current request.
    init(_ error: HTTPError, for client: HTTPConnection) {
        self.init(error)
        guard let page = Self.page(for: client) else { return }
        let html = page.html(error, requestID: Self.requestID(of: client))
        contentType = "text/html; charset=utf-8"
        fields += "Cache-Control: no-store\r\n".utf8
        body.removeAll()
        body.append(html.span)
    }

    /// The error that an agent reports in JSON, if the client should get a page for it.
    static func replacing(status: Int, cause: FailureCause?, for client: HTTPConnection) -> HTTPError? {
        guard let cause, cause != .serviceError, !client.exchange.passage.isOurs, page(for: client) != nil else { return nil }
        return status == 504 ? .listenerTimeout : HTTPError(status: status, reason: "upstream unreachable", cause: cause)
    }

    /// The line that lets a visitor quote the request's ID. Empty if the request has none.
    static func requestIDField(of client: HTTPConnection) -> [UInt8] {
        let id = requestID(of: client)
        return id.isEmpty ? [] : Array("x-request-id: ".utf8) + id + Array("\r\n".utf8)
    }

    /// The request's own ID, or else the number of its trace.
    private static func requestID(of client: HTTPConnection) -> [UInt8] {
        let trace = client.trace
        if let range = trace.requestID { return client.withHeadBytes { [UInt8](copying: $0.extracting(range)) } }
        let id = trace.id
        return trace.isKnown ? [UInt8](copying: id.span) : []
    }

    private static func page(for client: HTTPConnection) -> ErrorPage? {
        guard let page = client.context.settings.errorPage else { return nil }
        return client.withHeadBytes { ErrorPage.isWanted(client.head, $0) } ? page : nil
    }

    private static func fields(of status: Int) -> String {
        switch status {
        case 401: "WWW-Authenticate: Bearer\r\n"
        case 405: "Allow: GET\r\n"
        case 429: "Retry-After: 1\r\n"
        case 426: "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        default: ""
        }
    }
}
