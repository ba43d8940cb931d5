// Connections to the server: TCP, a proxy's tunnel where one is on the way, TLS where its URL is an https one, then an HTTP upgrade,
// within one time limit. The agent's sessions and data connections and the connections of `forward` are made here.

package import PikoBase
package import PikoConfig
internal import PikoCrypto
package import PikoReactor
package import PikoTransport
internal import PikoWire

/// Why there is no connection to the server.
package struct ConnectError: Error, CustomStringConvertible {
    /// The status of the answer, when there was one.
    package var status: Int?
    package var description: String
    /// Whether the server was not asked, because unframed connections don't work on this path.
    var isObstructed: Bool = false
    /// Whether a CDN, an ingress or a proxy has answered in the server's place.
    var isForeign: Bool = false
    /// Why the server refused, if it says so in `x-piko-cause`.
    var cause: FailureCause?
}

extension ConnectError {
    package init(status: Int?, text: String, isForeign: Bool = false, cause: FailureCause? = nil) {
        self.init(status: status, description: text, isForeign: isForeign, cause: cause)
    }
}

/// What is asked of the server.
package struct ConnectTarget {
    /// Below the path of the server's URL.
    var path: String
    /// Further fields, each `Name: value`.
    var fields: [String] = []
    /// A protocol whose bytes are not framed, offered beside WebSocket.
    var raw: StaticString?
    var offersWebSocket = true
    /// Whether the server is shown the token.
    var showsToken = true
    /// The time for the attempt, if it is to have less than the connector gives it.
    package var timeMax: Duration?
    /// The client's first bytes, for a raw connection; nil: the client always waits for the 101.
    package var earlyData: EarlyData?
    /// Whether the server checks that no HTTP proxy has changed the request.
    var hasDigest: Bool = false
    /// The probe that the path must pass before `raw` is offered.
    var pathTest: PathTest?
    var isProbe: Bool = false
    /// Whether the request has a `ZeroCopyOffer`.
    var offersZeroCopy = false
    /// Whether a WebSocket needs pings of its own. A session already has those of yamux.
    var needsPings: Bool = false
    /// Whether the attempt waits for its turn among the sessions to this server. Its time begins with its turn.
    var isPaced = false
    /// Ignored on the way through a proxy.
    var addresses = AddressChoice.lastGood
    /// Whether a refusal counts only after the name's other addresses have been tried.
    var triesAllAddresses = false

    package init(_ path: String) { self.path = path }

    /// A client's TCP connection to an endpoint, through the proxy port.
    package init(endpoint: String, transport: TransportChoice) {
        path = "/_piko/v1/tcp/\(endpoint)"
        if transport != .mux { raw = Direct.rawProtocol }
        offersWebSocket = transport != .direct
        if transport == .auto { pathTest = .halfClose }
        needsPings = true
    }
}

/// A connection to the server after the upgrade.
package struct ServerConnection {
    package let upgraded: Upgraded
    /// The TCP or TLS connection below the carrier.
    package let socket: Channel
    /// The other end as the socket has it: the server or the proxy.
    package let peer: SocketAddress?
    /// The address that it came from.
    package let local: SocketAddress?
    /// The "host:port" of the proxy; nil: the peer is the server.
    package let proxy: String?
    let server: ServerConnector
    /// The token that the server was shown. Empty: none.
    let token: String
}

extension TokenConfig {
    /// The token, from its file if it is in one; empty: there is none.
    package func read() throws(ConfigError) -> String {
        guard !file.isEmpty else { return token }
        let text = try SecretFile.read(file, "connect.token_file", FileContents.read)
        if let refusal = TokenRule.token(text) { throw ConfigError("connect.token_file: \(file): \(refusal)") }
        return text
    }
}

/// Makes connections to one server.
package final class ServerConnector {
    let loop: Loop
    private let resolver: Resolver
    fileprivate let dialer: Dialer
    let tuning = PathTuning()
    let machine: MachineAddresses
    /// The address that got the latest `post`.
    var postedTo: SocketAddress?
    /// To the proxy that was used last.
    private var proxyDialer: Dialer?
    let url: ServerURL
    /// From the first look-up to the 101.
    package var timeout: Duration
    /// The time between two pings on a session, which keep its connection alive.
    package var keepAlive = Duration.seconds(30)
    /// Of its connections; empty: the system's.
    package var congestionControl = ""
    /// Called when it can't be chosen.
    var congestionControlFailed: (SystemError) -> Void = { _ in }
    package var token: TokenConfig
    /// Rewords a refusal for the holder of the token.
    package var explain: ((_ refusal: String, _ token: String) -> String)?
    weak var keeper: (any SessionKeeper)?
    /// For connections to come.
    package var route: ProxyRoute
    /// nil: without TLS.
    fileprivate private(set) var tls: TLSTarget?

    package init(
        loop: Loop, resolver: Resolver, url: ServerURL, timeout: Duration, token: TokenConfig = TokenConfig(),
        route: ProxyRoute = ProxyRoute(), tls: TLSTarget? = nil
    ) {
        self.resolver = resolver
        self.route = route
        self.tls = tls
        self.loop = loop
        self.token = token
        self.url = url
        self.timeout = timeout
        machine = MachineAddresses(loop)
        dialer = Dialer(loop: loop, resolver: resolver, host: url.host, port: url.port)
        dialer.tuning = tuning
    }

    /// One that waits for the next request; nil: none is kept.
    fileprivate private(set) var ready: ReadyConnection?

    /// Whether the user accepts that a connection with early data is not retried.
    package var wantsEarlyData: Bool = false
    /// Whether the last upgrade succeeded and permitted early data.
    fileprivate var sendsEarlyData: Bool = false

    private lazy var halfCloseCheck = PathCheck(self, test: .halfClose)
    private lazy var echoCheck = PathCheck(self, test: .echo)
    fileprivate private(set) lazy var queue = DialQueue(loop)
    /// Receives the reason when a probe finds that the path needs `mux`.
    var foundObstacle: (PathTest, String) -> Void = { _, _ in }

    func check(for test: PathTest) -> PathCheck { test == .echo ? echoCheck : halfCloseCheck }

    /// Probes the path now, so that the first connection to `target` need not wait.
    package func checkPath(for target: ConnectTarget) { if let test = target.pathTest { check(for: test).refresh(for: target) } }

    /// From now on a connection is kept ready for whoever comes next.
    package func keepReady() {
        ready = ReadyConnection(loop) { [unowned self] completion in
            guard let (dialer, tunnel) = try? way() else { return nil }
            return ChannelDial(
                dialer, to: .lastGood, tunnel: tunnel, tls: tls, timeout: timeout, prepare: { [self] in prepare($0) },
                completion: completion)
        }
    }

    /// No more connections are kept ready.
    package func close() {
        ready?.close()
        ready = nil
        halfCloseCheck.cancel()
        echoCheck.cancel()
    }

    /// The server's address as configured, for logs.
    package var target: String { dialer.target }

    /// What was read from the files of TLS again is for connections to come.
    package func use(_ tls: TLSTarget?) { self.tls = tls }

    /// The dialer of a new connection, and what is asked of the proxy when it leads to one.
    fileprivate func way() throws(ConfigError) -> (Dialer, ProxyTunnel?) {
        guard let proxy = try route.proxy() else { return (dialer, nil) }
        var tunnel = ProxyTunnel(proxy: proxy, to: url)
        tunnel.logins = route.logins
        if let proxyDialer, proxyDialer.target == proxy.proxy.authority { return (proxyDialer, tunnel) }
        let made = Dialer(loop: loop, resolver: resolver, host: proxy.proxy.host, port: proxy.proxy.port)
        made.tuning = tuning
        proxyDialer = made
        return (made, tunnel)
    }

    /// Sets the options of a connection's socket.
    fileprivate func prepare(_ stream: Stream) {
        stream.setNoDelay()
        stream.limitUnsent()
        probeBriefly(stream)
        guard !congestionControl.isEmpty else { return }
        do throws(SystemError) {
            try stream.choose(congestionControl: congestionControl)
        } catch {
            congestionControlFailed(error)
        }
    }

    /// Finds a peer that vanished while nothing is sent. A limit on unacknowledged data would also cut a server that reads slowly.
    func probeBriefly(_ channel: Channel) { channel.setKeepAlive(idle: keepAlive, interval: .seconds(15), count: 3, userTimeout: .zero) }

    /// The configured token, if it can be read without waiting.
    package var readableToken: String? { token.file.isEmpty || FileContents.isFileOrNothing(token.file) ? try? token.read() : nil }

    /// Sessions prefer the name's other addresses for a while.
    func demote(_ address: SocketAddress, for fault: NodeChoice.Fault) { dialer.sessions.demote(address, for: fault, now: loop.now) }

    /// A session at that address has fallen silent. See `NodeChoice.suspect`.
    func suspect(_ address: SocketAddress) { dialer.sessions.suspect(address, now: loop.now) }

    /// Ends a demotion from before `start`.
    func trust(_ address: SocketAddress, since start: Instant) { dialer.sessions.worked(address, since: start) }

    /// A connection for a plain request, to the node that a session would choose. `completion` runs once, later.
    func dial(within time: Duration, completion: @escaping (Result<Channel, DialError>, _ answerDeadline: Instant) -> Void) {
        var pending: AnyObject?
        let done: (Result<Channel, DialError>) -> Void = { result in
            let answerDeadline = (pending as? ChannelDial)?.answerDeadline ?? .never
            withExtendedLifetime(pending.take()) { completion(result, answerDeadline) }
        }
        do throws(ConfigError) {
            let (dialer, tunnel) = try way()
            pending = ChannelDial(
                dialer, to: .nearest(), tunnel: tunnel, tls: tls, timeout: time, prepare: { [self] in prepare($0) }, completion: done)
        } catch {
            let timer = CallbackTimer(loop) { done(.failure(.proxy(error.description))) }
            timer.schedule(after: .zero)
            pending = timer
        }
    }

    /// The fields with the tenant and the token.
    fileprivate func authorization(_ text: String) -> [String] {
        let tenant = token.tenantID.isEmpty ? [] : ["x-piko-tenant-id: \(token.tenantID)"]
        return text.isEmpty ? tenant : tenant + ["Authorization: Bearer \(text)"]
    }

    /// Connects and upgrades. `completion` runs once, later, unless the attempt is cancelled.
    package func connect(
        _ target: ConnectTarget, completion: @escaping (Result<ServerConnection, ConnectError>) -> Void
    ) -> ConnectAttempt {
        ConnectAttempt(connector: self, target: target, completion: completion)
    }
}

/// One attempt to connect to the server.
package final class ConnectAttempt {
    private let connector: ServerConnector
    private var target: ConnectTarget
    private var deadline: Instant
    private var turn: DialQueue.Turn?
    private var completion: ((Result<ServerConnection, ConnectError>) -> Void)?
    private var dial: ChannelDial?
    private var upgrade: UpgradeClient?
    private var proxy: String?
    /// Runs what must come later than the call that asked for it, and looks after a connection that was ready.
    private var timer: CallbackTimer?
    /// Whether the connection was there before. It may be dead, and nobody has noticed.
    private var isReady = false
    /// False on a retry, and on a ready connection that the server may be about to close.
    private var maySendEarly: Bool = true
    /// Whether the current request lets early data follow.
    private var isEarly: Bool = false
    /// The token that the server is shown, and whether it was fetched for this attempt.
    private var token = ""
    private var hasFetched = false
    /// The connection's addresses, once it is established.
    private(set) var way: NetworkWay?
    /// The addresses that have refused, and the first one's reason.
    private var refusers: [SocketAddress] = []
    private var refusal: ConnectError?
    /// An address that does not answer delays the news of a refusal by this much.
    private static let otherAddressTime = Duration.seconds(5)

    fileprivate init(
        connector: ServerConnector, target: ConnectTarget,
        completion: @escaping (Result<ServerConnection, ConnectError>) -> Void
    ) {
        self.connector = connector
        self.target = target
        self.completion = completion
        deadline = connector.loop.now + min(connector.timeout, target.timeMax ?? connector.timeout)
        connector.checkPath(for: target)
        if target.isPaced {
            let time = deadline - connector.loop.now
            turn = connector.queue.enter { [self] error in
                if let error { return finish(.failure(error)) }
                deadline = connector.loop.now + time
                begin()
            }
            return
        }
        guard let path, path.verdict == nil else {
            begin()
            return
        }
        path.wait(self) { [self] in begin() }
        run(after: (deadline - connector.loop.now) / 2) { [self] in
            path.stopWaiting(self, endsProbe: false)
            begin()
        }
    }

    /// Nil if the target needs no probe.
    private var path: PathCheck? { target.pathTest.map(connector.check(for:)) }

    private func begin() {
        timer = nil
        if target.showsToken, let keeper = connector.keeper, keeper.enrols {
            guard let fresh = keeper.freshToken else { return fetchToken(keeper) }
            token = fresh
        }
        let verdict: PathVerdict? = path == nil ? PathVerdict.clear : path?.verdict
        if verdict == nil || verdict?.obstacle != nil {
            guard target.offersWebSocket else {
                let error: ConnectError =
                    verdict?.obstacle.map { ConnectError(status: nil, description: $0, isObstructed: true) }
                    ?? path?.failure ?? ConnectError(status: nil, description: "timeout")
                return run(after: .zero) { [self] in finish(.failure(error)) }
            }
            target.raw = nil
        }
        if connector.ready == nil || target.isProbe { start() } else { run(after: .zero) { [self] in useReady() } }
    }

    private func fetchToken(_ keeper: any SessionKeeper) {
        hasFetched = true
        run(after: deadline - connector.loop.now) { [self] in fail("timeout") }
        keeper.fetchToken(from: connector) { [weak self] error in
            guard let self, completion != nil else { return }
            guard let error else { return begin() }
            if error.status != nil, let peer = connector.postedTo { connector.demote(peer, for: .refused) }
            finish(.failure(error))
        }
    }

    /// Whether the server has been sent the request.
    var awaitsResponse: Bool { upgrade != nil }

    /// Whether a change of the machine's network makes it worth starting over.
    func isHindered(_ source: (SocketAddress) -> IPAddress?) -> Bool { dial?.isHindered(source) ?? way?.isOutdated(source) ?? false }

    private func run(after time: Duration, _ body: @escaping () -> Void) {
        timer = CallbackTimer(connector.loop, body)
        timer?.schedule(after: time)
    }

    /// Takes the connection that waits, if there is one.
    private func useReady() {
        guard let age = connector.ready?.age, let channel = connector.ready?.take() else { return start() }
        isReady = true
        maySendEarly = age < Direct.earlyDataWait - Self.answerTimeout * 2
        // Whoever is at the other end of a connection that lives, takes the request long before an agent answers it.
        run(after: Self.answerTimeout) { [self] in
            guard let upgrade, channel.awaitsPeer else { return }
            if hasSentEarly { return run(after: Self.answerTimeout * 2) { [self] in giveUp(ifSilent: channel) } }
            upgrade.cancel()
            self.upgrade = nil
            startAnew()
        }
        dialed(.success(channel))
    }

    private static let answerTimeout = Duration.seconds(1)

    /// Early data can't be sent again, so the client has to know soon.
    private func giveUp(ifSilent channel: Channel) {
        guard channel.awaitsPeer else { return }
        upgrade?.cancel()
        upgrade = nil
        connector.sendsEarlyData = false
        fail("the server did not acknowledge early data within 3s; check the network")
    }

    private var hasSentEarly: Bool { target.earlyData?.hasSent ?? false }

    private func startAnew() {
        target.earlyData?.rewind()
        maySendEarly = false
        isReady = false
        timer = nil
        start()
    }

    private func start() {
        do throws(ConfigError) {
            let (dialer, tunnel) = try connector.way()
            start(dialer, tunnel)
        } catch {
            run(after: .zero) { [self] in fail(error.description) }
        }
    }

    private func start(_ dialer: Dialer, _ tunnel: ProxyTunnel?) {
        proxy = tunnel?.proxy.proxy.authority
        var tls = connector.tls
        tls?.offersZeroCopy = target.offersZeroCopy && !target.offersWebSocket
        dial = ChannelDial(
            dialer, to: target.addresses, tunnel: tunnel, tls: tls, timeout: max(deadline - connector.loop.now, .milliseconds(1)),
            prepare: { [connector] stream in connector.prepare(stream) }, completion: { [self] result in dialed(result) })
    }

    /// Gives up: no completion follows.
    package func cancel() {
        completion = nil
        if let turn = turn.take() { connector.queue.cancel(turn) }
        path?.stopWaiting(self, endsProbe: true)
        dial?.cancel()
        upgrade?.cancel()
        timer = nil
        dial = nil
        upgrade = nil
    }

    private func dialed(_ result: Result<Channel, DialError>) {
        let early = dial?.early ?? []
        let dialedPeer = dial?.peer
        let answerDeadline = min(deadline, dial?.answerDeadline ?? .never)
        dial = nil
        switch result {
        case .failure(let error):
            fail(error.description)
        case .success(let channel):
            let (peer, local) = (channel.peer ?? dialedPeer, channel.local)
            way = NetworkWay(local: local, peer: peer)
            let authorization: [String]
            do throws(ConfigError) {
                if target.showsToken, connector.keeper?.enrols != true { token = try connector.token.read() }
                authorization = target.showsToken ? connector.authorization(token) : []
            } catch {
                channel.abort()
                fail(error.description)
                return
            }
            var request = UpgradeRequest(
                target: connector.url.pathPrefix + target.path, host: connector.url.authority, raw: target.raw,
                webSocket: target.offersWebSocket)
            request.fields = target.fields
            request.fields += authorization
            if target.offersZeroCopy, let offer = ZeroCopyOffer.field(on: channel) { request.fields.append(offer) }
            if target.isPaced, connector.keeper != nil { request.fields.append("x-piko-calls: 1") }
            request.hasDigest = target.hasDigest
            prepareEarlyData(&request)
            upgrade = UpgradeClient(
                connector.loop, over: channel, isConnected: true, early: early, request: request,
                timeout: answerDeadline - connector.loop.now
            ) { [self] result in upgraded(result, over: channel, peer: peer, local: local) }
            if isEarly { target.earlyData?.begin(over: channel) }
        }
    }

    private func prepareEarlyData(_ request: inout UpgradeRequest) {
        guard connector.wantsEarlyData, target.earlyData != nil, target.raw != nil else { return }
        request.connectionOptions = [Direct.earlyDataOption]
        isEarly = maySendEarly && connector.sendsEarlyData
        guard isEarly else { return }
        // The server must never read the client's bytes as WebSocket frames, or as another request after a refusal.
        request.webSocket = false
        request.connectionOptions.append("close")
    }

    /// Whether to retry on a new connection. The service must never receive early data twice.
    private func mayRetry(after failure: UpgradeFailure) -> Bool {
        switch failure.status {
        // A server or a load balancer may just have closed the ready connection for waiting too long.
        case nil: isReady && !hasSentEarly
        case 408: isReady
        // The server may have been replaced by one that only speaks WebSocket.
        case 400, 426: isEarly
        default: false
        }
    }

    private func upgraded(_ result: Result<Upgraded, UpgradeFailure>, over socket: Channel, peer: SocketAddress?, local: SocketAddress?) {
        let cause = upgrade?.refusalCause
        let isForeign = upgrade.take()?.isRefusalForeign ?? false
        switch result {
        case .success(let upgraded):
            if !target.isProbe { connector.sendsEarlyData = upgraded.permitsEarlyData }
            if target.needsPings, case .webSocket(let channel) = upgraded.carrier { channel.keepAlive(every: connector.keepAlive) }
            let connection = ServerConnection(
                upgraded: upgraded, socket: socket, peer: peer, local: local, proxy: proxy, server: connector, token: token)
            finish(.success(connection))
        case .failure(let failure):
            if !target.isProbe { connector.sendsEarlyData = false }
            // A proxy such as nginx refuses a client certificate with an HTTP status.
            connector.tls?.context.hasFailed = true
            // Another address of the name may lead to a node that takes the session.
            if target.isPaced, let peer { connector.demote(peer, for: failure.status == nil ? .failed : .refused) }
            if failure.status == 401, target.showsToken, let keeper = connector.keeper, keeper.enrols {
                // The device may have slept through its token's life.
                keeper.tokenWasRefused(token)
                if !hasFetched { return fetchToken(keeper) }
            }
            if mayRetry(after: failure), connector.loop.now < deadline { return startAnew() }
            let text = connector.explain?(failure.text, token) ?? failure.text
            failed(ConnectError(status: failure.status, text: text, isForeign: isForeign, cause: cause), at: peer)
        }
    }

    /// One node may have lost its keys, while the others would admit the agent.
    private func failed(_ error: ConnectError, at peer: SocketAddress?) {
        guard target.triesAllAddresses, !error.isTransient, proxy == nil, let peer else { return finish(.failure(refusal ?? error)) }
        let first = refusal ?? error
        refusal = first
        refusers.append(peer)
        guard refusers.count < DialMachine.addressesMax, connector.dialer.hasAddress(besides: refusers) else {
            return finish(.failure(first))
        }
        target.addresses = .nearest(except: refusers)
        deadline = connector.loop.now + min(connector.timeout, Self.otherAddressTime)
        startAnew()
    }

    private func fail(_ description: String) {
        finish(.failure(refusal ?? ConnectError(status: nil, description: description)))
    }

    private func finish(_ result: Result<ServerConnection, ConnectError>) {
        timer = nil
        if let turn = turn.take() { connector.queue.finish(turn, result) }
        let completion = self.completion
        self.completion = nil
        completion?(result)
    }
}
