// Fetches ranges of a program from its signed URL. It uses the agent's proxy, and sends no credentials.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoReactor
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
    private let signed: FetchURL
    private let connect: AgentConfig.Connect
    private let environment: ProxyEnvironment
    private var trail: DownloadTrail
    /// Whether the trail's end has sent a range.
    private var hasServed = false
    private var tls: TLSContext?
    private var dial: ChannelDial?
    private var channel: Channel?
    /// The address at the channel's other end. Nil behind a proxy.
    private var peer: IPAddress?
    private var client: HTTPClient?

    private static let rangeBytes = 65_536
    private static let dialTime = Duration.seconds(15)
    /// Enough for a range at 5 kbit/s.
    private static let rangeTime = Duration.seconds(120)

    init(_ text: String, _ context: ProgramContext, _ connect: AgentConfig.Connect, _ environment: ProxyEnvironment) throws(UpdateFailure) {
        guard let url = FetchURL(text) else { throw UpdateFailure("\(text) is not a valid URL") }
        self.context = context
        self.connect = connect
        self.environment = environment
        signed = url
        trail = DownloadTrail(url)
        do {
            _ = try ProxyRoute(connect.proxy, to: url.server, environment: environment)
            if url.server.isSecure { tls = try Self.trust(connect) }
        } catch {
            throw UpdateFailure("\(error)", isOwn: true)
        }
    }

    /// `root_cas` is for the gateway, and the programs may be on a public host.
    private static func trust(_ connect: AgentConfig.Connect) throws -> TLSContext {
        let (authorities, trustsEveryone) = (connect.tls.rootAuthorities, connect.tls.skipsVerification)
        let files = TLSClientFiles(setting: "connect.tls", rootAuthorities: authorities, trustsEveryone: trustsEveryone)
        let context = try files.read(FileContents.readFile).context()
        if !authorities.isEmpty, !trustsEveryone { try context.trustSystem() }
        return context
    }

    /// No answer follows.
    func close() {
        dial.take()?.cancel()
        client = nil
        channel?.delegate = nil
        channel.take()?.abort()
    }

    /// Further ranges go straight to a redirect's target. Targets expire, so a failure leads back to the signed URL.
    func fetch(from offset: Int, done: @escaping (Answer) -> Void) {
        send(offset) { [self] answer in
            if case .piece = answer {
                hasServed = true
                return done(answer)
            }
            let mayHaveExpired = exchange(&hasServed, with: false) && trail.redirects > 0
            trail = DownloadTrail(signed)
            close()
            if mayHaveExpired, case .refused(let reason) = answer { done(.interrupted(reason)) } else { done(answer) }
        }
    }

    private func send(_ offset: Int, _ done: @escaping (Answer) -> Void) {
        if let channel { return request(offset, over: channel, isReused: true, done) }
        let server = trail.url.server
        let proxy: NamedProxy?
        do {
            proxy = try ProxyRoute(connect.proxy, to: server, environment: environment).proxy()
            if server.isSecure, tls == nil { tls = try Self.trust(connect) }
        } catch {
            return done(.interrupted("\(error)"))
        }
        let (host, port) = (proxy?.proxy.host ?? server.host, proxy?.proxy.port ?? server.port)
        let dialer = Dialer(loop: context.loop, resolver: context.resolver, host: host, port: port)
        dialer.isPublicOnly = trail.isPublicOnly && proxy == nil
        dial = ChannelDial(
            dialer, tunnel: proxy.map { ProxyTunnel(proxy: $0, to: server) },
            tls: context.target(server.isSecure ? tls : nil, host: server.host), timeout: Self.dialTime, prepare: { $0.setNoDelay() },
            completion: { [self] result in
                let isRefusedByProxy = dial.take()?.isRefusedByProxy == true
                switch result {
                case .success(let channel):
                    peer = proxy == nil ? channel.peer?.ip : nil
                    request(offset, over: channel, isReused: false, done)
                case .failure(let error) where isRefusedByProxy:
                    done(.refused(error.description + (server.isSecure ? "" : "; most proxies need an https URL")))
                case .failure(.refused(let reason)): done(.refused(reason))
                case .failure(let error): done(.interrupted(error.description))
                }
            })
    }

    private func request(_ offset: Int, over channel: Channel, isReused: Bool, _ done: @escaping (Answer) -> Void) {
        let range = "Range: bytes=\(offset)-\(offset + Self.rangeBytes - 1)"
        let fields = ["User-Agent: piko/\(BuildInfo.version)", "Accept-Encoding: identity", range]
        let request = ClientRequest(.get, trail.url.target, host: trail.url.server.authority, fields: fields, closes: false)
        self.channel = channel
        client = HTTPClient(context.loop, deadline: context.loop.now + Self.rangeTime, bytesMax: Self.rangeBytes)
        client?.headBytesMax = DownloadTrail.headBytesMax
        client?.isEnough = { $0.status != 206 }
        client?.send(request, over: channel) { [self] outcome in
            switch outcome {
            case .success(let response):
                let hasEnd = response.head.contentLength != nil || response.head.isChunked
                if response.status != 206 || !hasEnd || !response.head.isPersistent { close() }
                if DownloadTrail.isRedirect(response.status) { return follow(response, offset, done) }
                done(Self.answer(response, offset: offset))
            case .failure(.tooLarge):
                done(.refused(DownloadTrail.noRanges))
            case .failure(let failure):
                close()
                // The server may have closed the connection between two requests.
                if isReused { send(offset, done) } else { done(.interrupted(failure.description)) }
            }
        }
    }

    private func follow(_ redirect: ClientResponse, _ offset: Int, _ done: @escaping (Answer) -> Void) {
        do {
            try trail.follow(redirect.header("location"), from: peer)
        } catch {
            return done(.refused(error.reason))
        }
        send(offset, done)
    }

    private static func answer(_ response: ClientResponse, offset: Int) -> Answer {
        switch response.status {
        case 206: piece(response, offset: offset) ?? .refused("the server has sent another range than the one requested")
        case 416: .end
        case 200: .refused(DownloadTrail.noRanges)
        case 408, 429, 500...: .interrupted("status \(response.status)")
        default: .refused("status \(response.status)")
        }
    }

    /// Reads "Content-Range: bytes FIRST-LAST/TOTAL".
    private static func piece(_ response: ClientResponse, offset: Int) -> Answer? {
        let body = response.body
        let value = response.header("content-range") ?? ""
        let start = "bytes \(offset)-\(offset + body.count - 1)/"
        guard !body.isEmpty, value.hasPrefix(start), let total = Int(value.dropFirst(start.count)), total >= offset + body.count
        else { return nil }
        return .piece(body, total: total)
    }
}
