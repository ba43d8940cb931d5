// Connections to one configured host and port, or to one Unix socket: the local service of a listener, or the server.
//
// The host is fixed when the dialer is made and nothing that comes through a tunnel can change it: that is what pins the
// agent to its service (no request line, Host field or header ever reaches this file).
//
// A name is looked up again for a dial when the last answer is older than `answerTime`; one look-up serves all dials
// that wait for it. If the resolver fails or stays silent, the known addresses are tried, so that a name server's outage
// does not take a service with it. The address that answered last is tried first, unless `NodeChoice` decides.

internal import PikoBase
package import PikoConfig
internal import Glibc
package import PikoReactor

/// Why no connection could be made.
package enum DialError: Error, CustomStringConvertible {
    /// The name could not be resolved: the resolver's words.
    case unresolved(String)
    /// The last address that was tried failed.
    case failed(SystemError)
    /// No address answered in time.
    case timedOut
    /// The TLS handshake failed: why.
    case insecure(String)
    /// There is no way through the proxy: which one, and why.
    case proxy(String)
    /// The target does not speak the protocol: why.
    case refused(String)

    package var description: String {
        switch self {
        case .refused(let reason): reason
        case .unresolved(let text): text
        case .failed(let error): error.description
        case .timedOut: "connect: timed out"
        case .insecure(let text), .proxy(let text): text
        }
    }
}

/// Makes connections to one host and port, or to one Unix socket.
package final class Dialer {
    /// How long the addresses of a name are used without asking again.
    package var answerTime = Duration.seconds(5)
    /// How long dials wait for a look-up while addresses are known.
    private static let patience = Duration.seconds(1)
    /// Whether "no such name" takes the known addresses away. A stopped service's address may go to a private neighbour, whereas a
    /// gateway must stay reachable after a mistake in DNS.
    var forgetsMissingName = false

    /// As configured, for logs: "localhost:3000" or "unix:/run/app.sock".
    package let target: String

    package let loop: Loop
    private let resolver: Resolver
    private let host: String
    private let port: UInt16
    /// As found last; the address that connected last comes first.
    private var addresses: [Destination]
    /// The same in the order of DNS.
    private var listed: [SocketAddress] = []
    /// What sessions and clients have learned. A node that refuses one of them may well serve the other.
    var sessions = NodeChoice()
    private var clients = NodeChoice()
    /// The dial that is finding the nearest node, and those that wait for its result.
    private var measuring: Dial?
    private var following: [Dial] = []
    /// When `addresses` were found.
    private var resolvedAt: Instant?
    /// No name has to be looked up: `addresses` stay as they are.
    package let isLiteral: Bool
    private var isResolving = false
    /// The look-up in progress has taken longer than `patience`.
    private var isOverdue = false
    /// Dials that wait for the look-up in progress.
    private var waiting: [Dial] = []
    /// Those who asked for a look-up alone.
    private var asking: [() -> Void] = []
    /// Gets all addresses of each answer, before anything connects to one of them. None: the name is forgotten.
    package var answered: ([SocketAddress]) -> Void = { _ in }
    /// The only addresses that it connects to, whatever the name resolves to. Nil: any.
    var allowed: AllowedAddresses?
    /// Whether it connects only to addresses on the internet, whatever the name resolves to.
    package var isPublicOnly = false
    /// Set for the way to a server.
    var tuning: PathTuning?
    /// Sizes each connection's receive buffer.
    package internal(set) var memory = MemoryPlan()

    /// The receive buffer that a new connection gets. Nil: the kernel lets it grow.
    package var unreadBytesMax: UInt32? { memory.unreadBytesMax(besideSockets: loop.openHandles) }

    /// The addresses of a host that needs no lookup.
    package static func literals(host: String, port: UInt16) -> [SocketAddress] {
        // RFC 6761 section 6.3: "localhost" is this machine, whatever a name server says.
        let literals = host == "localhost" ? ["127.0.0.1", "::1"] : [host]
        return literals.compactMap { SocketAddress(address: $0, port: port) }
    }

    /// Connections to `host`, a name or an address, and `port`.
    package convenience init(loop: Loop, resolver: Resolver, host: String, port: UInt16) {
        let addresses = Self.literals(host: host, port: port)
        self.init(loop: loop, resolver: resolver, host: host, port: port, addresses: addresses)
    }

    /// The same, with the addresses of the host; none: they are looked up.
    package init(loop: Loop, resolver: Resolver, host: String, port: UInt16, addresses: [SocketAddress]) {
        self.loop = loop
        self.resolver = resolver
        self.host = host
        self.port = port
        target = host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        self.addresses = addresses.map { .network($0) }
        listed = addresses
        isLiteral = !addresses.isEmpty
    }

    /// Connections to a Unix socket.
    package init(loop: Loop, resolver: Resolver, socket: UnixSocketPath) {
        self.loop = loop
        self.resolver = resolver
        host = ""
        port = 0
        target = socket.description
        addresses = [.unix(socket)]
        isLiteral = true
    }

    /// Starts to connect; a `timeout` of zero means no limit. `completion` runs once, later, unless the dial is cancelled;
    /// the stream it gets has no delegate yet.
    package func dial(timeout: Duration, to choice: AddressChoice = .any, completion: @escaping (Result<Stream, DialError>) -> Void) -> Dial {
        let dial = Dial(dialer: self, timeout: timeout, completion: completion)
        dial.choice = choice
        if isLiteral || isFresh || isOverdue {
            begin(dial)
        } else {
            waiting.append(dial)
            resolve()
        }
        return dial
    }

    /// Looks the name up again, whatever is known. `completion` runs once, later, when `answered` has the answer or there is none.
    package func lookUp(completion: @escaping () -> Void) {
        asking.append(completion)
        resolve()
    }

    private var isFresh: Bool {
        guard let resolvedAt else { return false }
        return loop.now - resolvedAt < answerTime
    }

    private func resolve() {
        if isResolving { return }
        isResolving = true
        let overdue = CallbackTimer(loop) { [self] in stopWaiting() }
        if !addresses.isEmpty { overdue.schedule(after: Self.patience) }
        resolver.resolve(host: host, port: port) { [self] result in
            overdue.cancel()
            resolved(result)
        }
    }

    private func stopWaiting() {
        isOverdue = true
        for dial in exchange(&waiting, with: []) { begin(dial) }
    }

    private func resolved(_ result: Result<[SocketAddress], ResolveError>) {
        isResolving = false
        isOverdue = false
        let dials = waiting
        waiting = []
        let told = asking
        asking = []
        defer { for completion in told { completion() } }
        switch result {
        case .success(let found):
            answered(found)
            remember(found)
        case .failure(let error):
            if error.kind == .noSuchName, forgetsMissingName { forget() }
            if addresses.isEmpty {
                for dial in dials { dial.fail(.unresolved("lookup \(host): \(error)")) }
                return
            }
        }
        for dial in dials { begin(dial) }
    }

    private func begin(_ dial: Dial, mayFollow: Bool = true) {
        guard !dial.isOver else { return }
        if let plan = plan(for: dial.choice) {
            if plan.measuresDistance, mayFollow {
                guard measuring == nil else { return following.append(dial) }
                measuring = dial
            }
            return dial.begin(plan)
        }
        let chosen = dial.choice.applied(to: self.addresses)
        let addresses = chosen.isEmpty ? self.addresses : chosen
        if isPublicOnly {
            let reachable = addresses.filter { if case .network(let peer) = $0 { peer.ip.isPublic } else { false } }
            return reachable.isEmpty ? dial.refuse(DownloadTrail.leadsInside) : dial.begin(with: reachable)
        }
        guard let allowed else { return dial.begin(with: addresses) }
        let permitted = addresses.filter { if case .network(let peer) = $0 { allowed.contains(peer.ip, port: peer.port) } else { false } }
        guard permitted.isEmpty else { return dial.begin(with: permitted) }
        dial.refuse("the address is outside the device's control.allow_addrs, or the device's own file protects its port")
    }

    /// Nil if the dial simply tries `addresses` in turn.
    fileprivate func plan(for choice: AddressChoice) -> DialPlan? {
        guard listed.count > 1, allowed == nil, !isPublicOnly else { return nil }
        switch choice {
        case .any, .first:
            return nil
        case .nearest(let home, let unwanted):
            let wanted = listed.filter { !unwanted.contains($0) }
            return sessions.nearest(of: wanted.isEmpty ? listed : wanted, home: home, now: loop.now)
        case .lastGood:
            guard listed.contains(where: { clients.isDemoted($0, now: loop.now) }) else { return nil }
            var ordered: [SocketAddress] = []
            for case .network(let address) in addresses { ordered.append(address) }
            return clients.inTurn(ordered, now: loop.now)
        }
    }

    /// See `NodeChoice.answerLimit`. It applies only to sessions that have another address to go to.
    func answerLimit(at peer: SocketAddress?, over stream: Stream, for choice: AddressChoice) -> Duration? {
        guard case .nearest = choice, listed.count > 1, let peer else { return nil }
        return sessions.answerLimit(at: peer, roundTrip: stream.sendState?.roundTrip ?? .zero, now: loop.now)
    }

    /// Updates what dials with that choice know.
    func learn(for choice: AddressChoice, _ update: (inout NodeChoice) -> Void) {
        switch choice {
        case .any, .first: break
        case .nearest: update(&sessions)
        case .lastGood: update(&clients)
        }
    }

    fileprivate func ended(_ dial: Dial) {
        guard let measuring else { return }
        guard dial === measuring else { return following.removeAll { $0 === dial } }
        self.measuring = nil
        for follower in exchange(&following, with: []) { begin(follower, mayFollow: false) }
    }

    func open(_ address: Destination) throws(SystemError) -> Stream {
        try address.open(loop, segmentBytesMax: tuning?.segmentBytesMax, unreadBytesMax: unreadBytesMax)
    }

    private func forget() {
        addresses = []
        listed = []
        resolvedAt = nil
        answered([])
    }

    private func remember(_ found: [SocketAddress]) {
        listed = found
        // A new answer with the same addresses must not bring a dead one forward.
        let fresh = found.map { Destination.network($0) }
        if fresh.count == addresses.count, fresh.allSatisfy(addresses.contains) { return resolvedAt = loop.now }
        let preferred = addresses.first
        addresses = DialMachine.order(found, family: \.isIPv4).map { .network($0) }
        resolvedAt = loop.now
        if let preferred { prefer(preferred) }
    }

    /// Whether the name has more addresses than these.
    func hasAddress(besides tried: [SocketAddress]) -> Bool { !isLiteral && listed.contains { !tried.contains($0) } }

    /// `address` connected: the next dial tries it first.
    fileprivate func prefer(_ address: Destination) {
        guard addresses.first != address, let index = addresses.firstIndex(of: address) else { return }
        addresses.remove(at: index)
        addresses.insert(address, at: 0)
    }
}

/// One attempt to get a connection; see `DialMachine` for how it goes through the addresses.
package final class Dial {
    private let dialer: Dialer
    private var machine = DialMachine(count: 0)
    private var addresses: [Destination] = []
    private var attempts: [DialAttempt] = []
    private var lastError: SystemError?
    /// The attempt that was started last failed within the call that started it.
    private var failedAtOnce = false
    /// The service has too many connections to accept: it is tried again.
    private var isWaitingForRoom = false
    private var completion: ((Result<Stream, DialError>) -> Void)?
    private var deadline: CallbackTimer?
    private var stagger: CallbackTimer?
    private var redial: CallbackTimer?
    /// Takes the place of `machine` if the dial has a plan.
    private var race: AddressRace?
    fileprivate var choice = AddressChoice.any
    /// The address that it has connected to.
    private(set) var peer: SocketAddress?
    fileprivate var isOver: Bool { completion == nil }

    /// How long it is before a service that has too many connections to accept is tried again.
    private static let roomWait = Duration.milliseconds(10)

    fileprivate init(dialer: Dialer, timeout: Duration, completion: @escaping (Result<Stream, DialError>) -> Void) {
        self.dialer = dialer
        self.completion = completion
        // The timers hold the dial until it is over, so that the caller may drop it.
        deadline = CallbackTimer(dialer.loop) { [self] in expired() }
        stagger = CallbackTimer(dialer.loop) { [self] in staggerFired() }
        if timeout > .zero { deadline?.schedule(after: timeout) }
    }

    /// The TCP handshakes that are running.
    var ways: [NetworkWay] {
        if let race { return race.ways }
        return attempts.compactMap { attempt in
            guard case .network(let peer) = attempt.address else { return nil }
            return NetworkWay(local: attempt.stream.local, peer: peer)
        }
    }

    /// Gives up: no completion follows.
    package func cancel() {
        completion = nil
        perform(machine.handle(.stop))
        release()
    }

    fileprivate func begin(with addresses: [Destination]) {
        guard completion != nil else { return }
        self.addresses = addresses
        machine = DialMachine(count: addresses.count)
        if dialer.tuning != nil { redial = CallbackTimer(dialer.loop) { [self] in dialAgain() } }
        redial?.schedule(after: PathTuning.redialTime)
        perform(machine.handle(.start))
    }

    fileprivate func begin(_ plan: DialPlan) {
        let stalled = { [self] () -> DialPlan in
            dialer.learn(for: choice) { $0.stalled() }
            return dialer.plan(for: choice) ?? plan
        }
        race = AddressRace(plan, dialer: dialer, stalled: stalled) { [self] result in
            switch result {
            case .success(let (stream, address)):
                dialer.learn(for: choice) { $0.won(address, in: race?.plan ?? plan, now: dialer.loop.now) }
                dialer.prefer(.network(address))
                peer = address
                finish(.success(stream))
            case .failure(let error):
                finish(.failure(.failed(error)))
            }
        }
    }

    private func dialAgain() {
        redial?.schedule(after: PathTuning.redialTime)
        if !failedAtOnce { perform(machine.handle(.redial)) }
    }

    fileprivate func fail(_ error: DialError) { finish(.failure(error)) }

    /// Fails after the caller has returned.
    fileprivate func refuse(_ reason: String) {
        guard completion != nil else { return }
        stagger = CallbackTimer(dialer.loop) { [self] in fail(.refused(reason)) }
        stagger?.schedule(after: .zero)
    }

    private func expired() {
        perform(machine.handle(.stop))
        finish(.failure(.timedOut))
    }

    private func perform(_ action: DialMachine.Action) {
        switch action {
        case .none, .succeed:
            break
        case .attempt(let index, let more):
            attempt(index, more: more)
        case .fail:
            finish(.failure(.failed(lastError ?? SystemError(code: 0, call: "connect"))))
        case .cancel:
            for attempt in attempts { attempt.stream.closeNow() }
            attempts = []
        }
    }

    private func attempt(_ index: Int, more: Bool) {
        do {
            let stream = try dialer.open(addresses[index])
            let attempt = DialAttempt(dial: self, stream: stream, address: addresses[index])
            stream.delegate = attempt
            attempts.append(attempt)
        } catch {
            // The kernel refused at once (no route, no descriptors). Told in the next turn, so that no completion runs
            // from within `dial`.
            lastError = error
            failedAtOnce = true
            stagger?.schedule(after: .zero)
            return
        }
        if more { stagger?.schedule(after: DialMachine.stagger) }
    }

    private func staggerFired() {
        if isWaitingForRoom {
            isWaitingForRoom = false
            return attempt(0, more: false)
        }
        let event: DialMachine.Event = failedAtOnce ? .attemptFailed : .staggerElapsed
        failedAtOnce = false
        perform(machine.handle(event))
    }

    fileprivate func connected(_ attempt: DialAttempt) {
        guard machine.handle(.connected) == .succeed else { return }
        if case .first = choice {} else { dialer.prefer(attempt.address) }
        for other in attempts where other !== attempt { other.stream.closeNow() }
        attempt.stream.delegate = nil
        if case .network(let address) = attempt.address { peer = address }
        finish(.success(attempt.stream))
    }

    fileprivate func attemptFailed(_ attempt: DialAttempt, error: ChannelError) {
        attempts.removeAll { $0 === attempt }
        if case .system(let code) = error {
            lastError = SystemError(code: code, call: "connect")
        } else {
            lastError = SystemError(code: ECONNRESET, call: "connect")
        }
        if let lastError, attempt.address.isFull(lastError) {
            isWaitingForRoom = true
            stagger?.schedule(after: Self.roomWait)
            return
        }
        perform(machine.handle(.attemptFailed))
    }

    private func finish(_ result: Result<Stream, DialError>) {
        if race != nil, case .failure = result { dialer.learn(for: choice) { $0.reachedNobody() } }
        let completion = self.completion
        release()
        completion?(result)
    }

    /// Lets go of everything that holds this dial.
    private func release() {
        completion = nil
        attempts = []
        deadline?.cancel()
        stagger?.cancel()
        deadline = nil
        stagger = nil
        redial.take()?.cancel()
        race.take()?.cancel()
        dialer.ended(self)
    }
}

/// One address of one dial.
private final class DialAttempt: ChannelDelegate {
    let stream: Stream
    let address: Destination
    private let dial: Dial

    init(dial: Dial, stream: Stream, address: Destination) {
        self.dial = dial
        self.stream = stream
        self.address = address
    }

    override func streamConnected(_ stream: Stream) { dial.connected(self) }

    override func channelFailed(_ channel: Channel, error: ChannelError) { dial.attemptFailed(self, error: error) }
}
