// Fetches ranges of a program from its signed URL. It uses the agent's proxy and CAs, sends no credentials, and follows no redirect.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoReactor
internal import PikoText
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

/// One request at a time, on a connection that it keeps. A single large response would fill a slow link's queue, and visitors would wait.
final class ProgramSource {
    enum Answer {
        case piece([UInt8], total: Int)
        /// The file ends before the range.
        case end
        /// It may work later.
        case interrupted(String)
        case refused(String)
    }

    private let context: ProgramContext
    private let url: FetchURL
    private let route: ProxyRoute
    private let tls: TLSTarget?
    private var dial: ChannelDial?
    private var channel: Channel?
    private var client: HTTPClient?

    private static let rangeBytes = 65_536
    private static let dialTime = Duration.seconds(15)
    /// Enough for a range at 5 kbit/s.
    private static let rangeTime = Duration.seconds(120)
    private static let noRanges = "the server does not answer requests for ranges; serve the folder with piko http or nginx"

    init(_ text: String, _ context: ProgramContext, _ connect: AgentConfig.Connect, _ environment: ProxyEnvironment) throws(UpdateFailure) {
        guard let url = FetchURL(text) else { throw UpdateFailure("\(text) is not a valid URL") }
        self.context = context
        self.url = url
        let (authorities, trustsEveryone) = (connect.tls.rootAuthorities, connect.tls.skipsVerification)
        let files = TLSClientFiles(setting: "connect.tls", rootAuthorities: authorities, trustsEveryone: trustsEveryone)
        do {
            route = try ProxyRoute(connect.proxy, to: url.server, environment: environment)
            tls = context.target(url.server.isSecure ? try files.read(FileContents.readFile).context() : nil, host: url.server.host)
        } catch {
            throw UpdateFailure("\(error)", isOwn: true)
        }
    }

    /// No answer follows.
    func close() {
        dial.take()?.cancel()
        client = nil
        channel?.delegate = nil
        channel.take()?.abort()
    }

    func fetch(from offset: Int, done: @escaping (Answer) -> Void) {
        if let channel { return request(offset, over: channel, isReused: true, done) }
        let proxy: NamedProxy?
        do {
            proxy = try route.proxy()
        } catch {
            return done(.interrupted(error.description))
        }
        let (host, port) = (proxy?.proxy.host ?? url.server.host, proxy?.proxy.port ?? url.server.port)
        dial = ChannelDial(
            Dialer(loop: context.loop, resolver: context.resolver, host: host, port: port),
            tunnel: proxy.map { ProxyTunnel(proxy: $0, to: url.server) }, tls: tls, timeout: Self.dialTime, prepare: { $0.setNoDelay() },
            completion: { [self] result in
                dial = nil
                switch result {
                case .success(let channel): request(offset, over: channel, isReused: false, done)
                case .failure(let error): done(.interrupted(error.description))
                }
            })
    }

    private func request(_ offset: Int, over channel: Channel, isReused: Bool, _ done: @escaping (Answer) -> Void) {
        let range = "Range: bytes=\(offset)-\(offset + Self.rangeBytes - 1)"
        let fields = ["User-Agent: piko/\(BuildInfo.version)", "Accept-Encoding: identity", range]
        let request = ClientRequest(.get, url.target, host: url.server.authority, fields: fields, closes: false)
        self.channel = channel
        client = HTTPClient(context.loop, deadline: context.loop.now + Self.rangeTime, bytesMax: Self.rangeBytes)
        client?.isEnough = { $0.status != 206 }
        client?.send(request, over: channel) { [self] outcome in
            switch outcome {
            case .success(let response):
                let hasEnd = response.head.contentLength != nil || response.head.isChunked
                if response.status != 206 || !hasEnd || !response.head.isPersistent { close() }
                done(Self.answer(response, offset: offset))
            case .failure(.tooLarge):
                close()
                done(.refused(Self.noRanges))
            case .failure(let failure):
                close()
                // The server may have closed the connection between two requests.
                if isReused { fetch(from: offset, done: done) } else { done(.interrupted(failure.description)) }
            }
        }
    }

    private static func answer(_ response: ClientResponse, offset: Int) -> Answer {
        switch response.status {
        case 206: piece(response, offset: offset) ?? .refused("the server has sent another range than the one requested")
        case 416: .end
        case 200: .refused(noRanges)
        case 300..<400: .refused("status \(response.status); the device follows no redirect, so sign the final URL")
        case 408, 429, 500...: .interrupted("status \(response.status)")
        default: .refused("status \(response.status)")
        }
    }

    /// Reads "Content-Range: bytes FIRST-LAST/TOTAL".
    private static func piece(_ response: ClientResponse, offset: Int) -> Answer? {
        let (bytes, body) = (response.headBytes, response.body)
        let field = response.head.fields.first { ASCII.lowercased(bytes[$0.name]).elementsEqual("content-range".utf8) }
        let value = field.map { String(decoding: bytes[$0.value], as: UTF8.self) } ?? ""
        let start = "bytes \(offset)-\(offset + body.count - 1)/"
        guard !body.isEmpty, value.hasPrefix(start), let total = Int(value.dropFirst(start.count)), total >= offset + body.count
        else { return nil }
        return .piece(body, total: total)
    }
}
