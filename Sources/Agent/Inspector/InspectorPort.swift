// The inspector's listening socket and its connections. Each connection serves one request within a deadline, and nothing is ever pushed,
// so a page that stops reading costs the agent nothing.

internal import Glibc
internal import PikoConfig
internal import PikoMemory
internal import PikoReactor
internal import PikoTelemetry
internal import PikoWire

/// Accepts connections for the page and the API.
final class InspectorPort: ListenerDelegate {
    private static let connectionsMax: Int = 32
    private static let portsToTry: Int = 20

    let bindAddress: BindAddress
    var password: Secret?
    private(set) var url: String = ""
    fileprivate let loop: Loop
    fileprivate let api: InspectorAPI
    fileprivate let token: Secret
    fileprivate var connectionCount: Int = 0
    private var listener: Listener?
    private var resume: CallbackTimer?

    init(_ loop: Loop, _ config: InspectConfig, _ api: InspectorAPI) throws(SystemError) {
        self.loop = loop
        self.api = api
        bindAddress = config.bindAddress
        token = Secret(api.token)
        super.init()
        listener = try Listener(loop, adopting: try Self.bind(config), delegate: self)
        url = "http://\(listener?.address?.description ?? bindAddress.settingText)"
        resume = CallbackTimer(loop) { [weak self] in self?.listener?.resume() }
    }

    private static func bind(_ config: InspectConfig) throws(SystemError) -> OwnedDescriptor {
        for port in (config.bindAddress.port...UInt16.max).prefix(portsToTry) {
            guard let address: SocketAddress = SocketAddress(address: config.host, port: port) else { break }
            do {
                return try Listener.bind(address)
            } catch {
                guard error.code == EADDRINUSE else { throw error }
            }
        }
        throw SystemError(code: EADDRINUSE, call: "listen on \(config.bindAddress.settingText) or the next ports")
    }

    func close() { listener.take()?.close() }

    override func accepted(_ listener: Listener, descriptor: consuming OwnedDescriptor) {
        guard connectionCount < Self.connectionsMax, let stream: Stream = try? Stream(loop, adopting: descriptor) else {
            api.refusedCount += 1
            return
        }
        connectionCount += 1
        stream.delegate = InspectorConnection(stream, self)
        stream.resumeReading()
    }

    override func acceptFailed(_ listener: Listener, error: SystemError) { resume?.schedule(after: .milliseconds(200)) }
}

/// One request to the inspector.
private final class InspectorConnection: ChannelDelegate {
    private static let timeMax: Duration = .seconds(30)
    private static let headers: StaticString = """
        Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
        base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'\r\n\
        Cross-Origin-Resource-Policy: same-origin\r\nReferrer-Policy: no-referrer\r\nCache-Control: no-store\r\n
        """

    private let stream: Stream
    private let port: InspectorPort
    private var input: [UInt8] = []
    private var parser: HeadParser = HeadParser(kind: .request)
    private var head: Head = Head()
    private var request: APIRequest?
    private var isReading: Bool = true
    /// The connection counts towards the limit until the client has ended its side and the response has been sent.
    private var openDirections: Int = 2
    private var deadline: CallbackTimer?
    private var nextStep: CallbackTimer?

    init(_ stream: Stream, _ port: InspectorPort) {
        self.stream = stream
        self.port = port
        super.init()
        deadline = CallbackTimer(port.loop) { [weak self] in self?.end() }
        deadline?.schedule(after: Self.timeMax)
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        guard isReading else { return }
        input += [UInt8](copying: bytes.span)
        do throws(APIError) {
            if request == nil { request = try readHead() }
            guard var request, input.count >= head.length + Int(head.contentLength ?? 0) else { return }
            request.body = Array(input[head.length...].prefix(Int(head.contentLength ?? 0)))
            isReading = false
            switch try port.api.answer(request) {
            case .empty: respond(204, [])
            case .json(let value): respond(200, value.bytes)
            case .file(let bytes, let type): respond(200, bytes, type: type)
            case .listing(let listing): run(listing)
            }
        } catch {
            isReading = false
            if [401, 403, 413, 429].contains(error.status) { port.api.refusedCount += 1 }
            respond(error.status, JSONValue.of(["status_code": .count(error.status), "msg": .string(error.message)]).bytes)
        }
    }

    private func readHead() throws(APIError) -> APIRequest? {
        let input: [UInt8] = input
        do {
            guard try parser.parse(input.span, into: &head) == .complete else { return nil }
        } catch {
            throw APIError(error.status, "\(error.reason)")
        }
        let request: APIRequest = APIRequest(head: Array(input[..<head.length]))
        try request.authorize(token: port.token, password: port.password)
        if head.isChunked { throw APIError(411, "send the body with a Content-Length") }
        if head.contentLength ?? 0 > JSONValue.bytesMax { throw APIError(413, "the request is larger than 1 MiB; send a smaller body") }
        return request
    }

    private func run(_ listing: CaptureListing) {
        nextStep = CallbackTimer(port.loop) { [unowned self] in
            if let document: [UInt8] = listing.step() { respond(200, document) } else { nextStep?.schedule(after: .microseconds(1)) }
        }
        nextStep?.schedule(after: .zero)
    }

    private func respond(_ status: Int, _ body: [UInt8], type: StaticString = "application/json") {
        let response: LocalResponse = LocalResponse(
            status: status, connection: .close, unixSeconds: Int64(SystemClock.unixNanoseconds / 1_000_000_000), omitsBody: false,
            noSniff: true, contentType: type, fields: status == 401 ? BasicCredentials.challenge : Self.headers, cause: nil)
        var output: ByteBuffer = ByteBuffer()
        HeadWriter.writeHead(response, bodyLength: status == 204 ? nil : body.count, into: &output)
        stream.write(output.span)
        if head.method != .head { stream.write(body.span) }
        stream.finish()
    }

    override func channelEnded(_ channel: Channel) { if isReading { end() } else { directionEnded() } }
    override func channelFinished(_ channel: Channel) { directionEnded() }
    override func channelFailed(_ channel: Channel, error: ChannelError) { end() }

    private func directionEnded() {
        openDirections -= 1
        if openDirections == 0 { end() }
    }

    private func end() {
        deadline?.cancel()
        nextStep?.cancel()
        port.connectionCount -= 1
        if openDirections == 0 { stream.close() } else { stream.abort() }
    }
}
