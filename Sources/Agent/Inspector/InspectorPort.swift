// The inspector's listening socket and its connections. Each connection serves one request within a deadline, and nothing is ever pushed,
// so a page that stops reading costs the agent nothing.

internal import Glibc
internal import PikoConfig
internal import PikoJSON
internal import PikoMemory
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport
internal import PikoWire

/// Accepts connections for the page and the API.
final class InspectorPort: ListenerDelegate {
    private static let connectionsMax: Int = 32
    private static let portsToTry: Int = 20

    let bindAddress: BindAddress
    var password: Secret?
    private(set) var url: String = ""
    private let context: HTTPContext
    fileprivate let api: InspectorAPI
    fileprivate let token: Secret
    private var connectionCount: Int = 0
    private var listener: Listener?
    private var resume: CallbackTimer?

    init(_ loop: Loop, _ config: InspectConfig, _ api: InspectorAPI) throws(SystemError) {
        var settings = HTTPSettings()
        settings.headTimeout = .zero
        settings.pipelineBytesMax = JSONValue.bytesMax
        context = HTTPContext(loop, settings: settings)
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
        guard connectionCount < Self.connectionsMax, let stream: Stream = try? Stream(context.loop, adopting: descriptor) else {
            api.refusedCount += 1
            return
        }
        connectionCount += 1
        InspectorConnection(context, stream, self).start(within: .seconds(30)) { self.connectionCount -= 1 }
    }

    override func acceptFailed(_ listener: Listener, error: SystemError) { resume?.schedule(after: .milliseconds(200)) }
}

/// One request to the inspector.
private final class InspectorConnection: SingleRequestConnection {
    private static let headers: StaticString = """
        X-Content-Type-Options: nosniff\r\n\
        Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
        base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'\r\n\
        Cross-Origin-Resource-Policy: same-origin\r\nReferrer-Policy: no-referrer\r\nCache-Control: no-store\r\n
        """
    private static let challenge: StaticString =
        "X-Content-Type-Options: nosniff\r\nWWW-Authenticate: Basic realm=\"piko\", charset=\"UTF-8\"\r\n"

    private let port: InspectorPort
    private var nextStep: CallbackTimer?

    init(_ context: HTTPContext, _ stream: Stream, _ port: InspectorPort) {
        self.port = port
        super.init(context, channel: stream, clientHost: [])
    }

    override func requestArrived() {
        var request = APIRequest(head: withHeadBytes { [UInt8](copying: $0) })
        do throws(APIError) {
            try request.authorize(token: port.token, password: port.password)
            if head.isChunked { throw APIError(411, "send the body with a Content-Length") }
            if head.contentLength ?? 0 > JSONValue.bytesMax { throw APIError(413, "the request is larger than 1 MiB; send a smaller body") }
        } catch {
            return reject(error)
        }
        readBody { [unowned self] body in
            request.body = body
            serve(request)
        }
    }

    private func serve(_ request: APIRequest) {
        do {
            switch try port.api.answer(request) {
            case .empty: respond(204, [])
            case .json(let value): respond(200, value.documentBytes)
            case .file(let bytes, let type): respond(200, bytes, type: type)
            case .listing(let listing): run(listing)
            }
        } catch {
            reject(error)
        }
    }

    private func reject(_ error: APIError) {
        if [401, 403, 413, 429].contains(error.status) { port.api.refusedCount += 1 }
        respond(error.status, JSONValue(fields: ["status_code": .count(error.status), "msg": .string(error.message)]).documentBytes)
    }

    private func run(_ listing: CaptureListing) {
        nextStep = CallbackTimer(context.loop) { [unowned self] in
            if let document = listing.step() { respond(200, document) } else { nextStep?.schedule(after: .microseconds(1)) }
        }
        nextStep?.schedule(after: .zero)
    }

    private func respond(_ status: Int, _ body: [UInt8], type: StaticString = "application/json") {
        respond(status: status, contentType: type, fields: status == 401 ? Self.challenge : Self.headers, body: body.span)
    }
}
