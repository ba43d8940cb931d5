// HTTP to the Kubernetes API, with the pod's service account.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

/// A request, before it gets its token.
struct APIRequest: Equatable {
    var method = Method.get
    var target: String
    var contentType = "application/json"
    var body: [UInt8]?
    /// The time from connecting to the last byte.
    var timeout = Duration.seconds(30)
}

/// Where the API is, and the files that authenticate both sides. The kubelet replaces the files, so they are read each time.
final class APIServer {
    let context: TunnelContext
    let url: ServerURL
    let dialer: Dialer
    private let folder: String

    init(_ context: TunnelContext, url: ServerURL, accountFolder: String) {
        self.context = context
        self.url = url
        folder = accountFolder
        dialer = Dialer(loop: context.loop, resolver: context.resolver, host: url.host, port: url.port)
    }

    /// The first word of a file of the service account.
    static func word(_ name: String, in folder: String) throws(APIFailure) -> String {
        do throws(SystemError) {
            let bytes = try FileContents.read("\(folder)/\(name)", bytesMax: 65_536)
            return String(decoding: bytes.drop { $0 <= 0x20 }.prefix { $0 > 0x20 }, as: UTF8.self)
        } catch {
            throw APIFailure("\(error); run the controller in a pod with a service account token, or set api.account_dir")
        }
    }

    func token() throws(APIFailure) -> String { try Self.word("token", in: folder) }

    func tls() throws(APIFailure) -> TLSTarget? {
        guard url.isSecure else { return nil }
        do {
            let files = TLSClientFiles(setting: "api.account_dir", rootAuthorities: "\(folder)/ca.crt")
            return context.target(try files.read(FileContents.read).context(), host: url.host)
        } catch {
            throw APIFailure("\(error)")
        }
    }
}

/// One connection, which carries one request at a time and is opened when it is needed.
final class APIConnection {
    typealias Completion = (Result<[UInt8], APIFailure>) -> Void

    private let server: APIServer
    private var channel: Channel?
    private var dial: ChannelDial?
    private var failLater: CallbackTimer?

    private static let connectTimeout = Duration.seconds(10)

    init(_ server: APIServer) { self.server = server }

    /// Calls `done` once, later, with the body of a successful response. `stream` gets the body piece by piece instead, and can fail the request.
    func send(_ request: APIRequest, stream: (([UInt8]) -> APIFailure?)? = nil, done: @escaping Completion) {
        let deadline = server.context.loop.now + request.timeout
        do throws(APIFailure) {
            var fields = [
                "Authorization: Bearer \(try server.token())", "Accept: application/json", "User-Agent: piko/\(BuildInfo.version)",
            ]
            if request.body != nil { fields.append("Content-Type: \(request.contentType)") }
            let message = ClientRequest(
                request.method, server.url.pathPrefix + request.target, host: server.url.authority, fields: fields, body: request.body,
                closes: false)
            if let channel { return exchange(message, over: channel, until: deadline, stream, done) }
            dial = ChannelDial(server.dialer, tls: try server.tls(), timeout: Self.connectTimeout, prepare: Self.prepare) { [self] result in
                dial = nil
                switch result {
                case .failure(let error): done(.failure(APIFailure(error.description)))
                case .success(let channel): exchange(message, over: channel, until: deadline, stream, done)
                }
            }
        } catch {
            failLater = CallbackTimer(server.context.loop) { done(.failure(error)) }
            failLater?.schedule(after: .zero)
        }
    }

    /// Closes the connection between two requests.
    func close() { channel.take()?.close() }

    /// Probes keep a watch in the tables of load balancers, and find a dead one before its deadline.
    private static func prepare(_ stream: Stream) {
        stream.setNoDelay()
        stream.setKeepAlive(idle: .seconds(15), interval: .seconds(5), count: 3, userTimeout: .zero)
    }

    private func exchange(
        _ message: ClientRequest, over channel: Channel, until deadline: Instant, _ stream: (([UInt8]) -> APIFailure?)?,
        _ done: @escaping Completion
    ) {
        self.channel = channel
        let client = HTTPClient(server.context.loop, deadline: deadline, bytesMax: stream == nil ? APIDocument.bytesMax : 1 << 40)
        var broken: APIFailure?
        client.isEnough = { response in
            guard let stream, response.status == 200 else { return response.body.count > APIDocument.bytesMax }
            broken = stream(response.body)
            response.body = []
            return broken != nil
        }
        client.send(message, over: channel) { [self] outcome in
            switch outcome {
            case .failure(let failure):
                self.channel.take()?.abort()
                if case .tooLarge = failure { done(.failure(.tooLarge)) } else { done(.failure(APIFailure(failure.description))) }
            case .success(let response):
                if !response.isComplete || !response.head.isPersistent { close() }
                if let broken { return done(.failure(broken)) }
                guard response.status >= 300 else { return done(.success(response.body)) }
                done(.failure(APIFailure(status: response.status, answer: try? APIDocument.parse(response.body))))
            }
        }
    }
}
