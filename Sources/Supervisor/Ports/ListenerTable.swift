// The node's listening sockets: made at start, before any worker runs, and accepted from once the workers are READY.
//
// When accepting fails for want of descriptors or memory, the port rests for a moment: the connections wait in the kernel's
// queue meanwhile, and the log says so once a second, not once a connection.

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoReactor
import PikoTelemetry

/// Why a port can't be listened on.
struct BindError: Error, Equatable, CustomStringConvertible {
    /// The key of the configuration.
    var key: String
    /// The address as it is configured.
    var address: String
    /// In the system's words.
    var reason: String

    var description: String { "config: \(key): cannot listen on \(address): \(reason)" }
}

/// All ports of the node.
final class ListenerTable {
    private let loop: Loop
    private var sockets: [ListeningSocket] = []
    private let warning = AcceptWarning()
    private var acceptsTraffic = true
    private var acceptsAdmin = true
    private var acceptor: Acceptor?
    /// Runs while the loop could not take a socket.
    private var retryTimer: CallbackTimer?
    /// While true, clients and agents wait in the kernel's queue, because the node may lack some of the cluster's rules.
    private(set) var holdsTraffic = false
    /// While true, the held ports don't listen.
    private var refusesTraffic = false
    /// Called when `udpSockets` may have changed.
    var udpChanged: () -> Void = {}

    /// What connections are accepted for.
    private struct Acceptor {
        var dispatcher: ConnectionDispatcher
        var counters: Counters
        var log: Logger
    }

    /// How long an address that is in use is tried again: the process that had it may just be ending.
    private let inUseRetry: Duration
    /// Sockets whose address another socket has now, which let no new handshake begin, and when they are closed.
    private var leaving: [ListeningSocket] = []
    private var leavingTimer: CallbackTimer?
    /// How long handshakes that have begun may take. A client whose first segment was dropped sends the next after a second.
    private static let handshakeTime = Duration.milliseconds(900)

    init(_ loop: Loop, inUseRetry: Duration = .seconds(2)) {
        self.loop = loop
        self.inUseRetry = inUseRetry
    }

    // MARK: Making sockets

    /// Makes the sockets of a port. Waits for the name to be resolved, and for an address that is in use.
    func bind(_ kind: ListenerKind, key: String, address: BindAddress) throws(BindError) {
        var answer: Result<BindPlan, BindError>?
        plan(key: key, address: address) { answer = $0 }
        while answer == nil { loop.runTurn(until: .never) }
        let plan: BindPlan
        switch answer {
        case .success(let found): plan = found
        case .failure(let error): throw error
        case nil: preconditionFailure("waited for")
        }
        let deadline = loop.now + inUseRetry
        sockets += try prepare(kind, key: key, address: address, plan) {
            guard loop.now < deadline else { return false }
            let next = loop.now + .milliseconds(100)
            while loop.now < next { loop.runTurn(until: next) }
            return true
        }
    }

    /// Takes over a listening socket.
    func adopt(_ kind: ListenerKind, _ descriptor: consuming OwnedDescriptor, isServiceManagers: Bool = false) {
        sockets.append(ListeningSocket(kind, descriptor, isServiceManagers: isServiceManagers))
    }

    /// What the address means: for a name, its addresses. `done` is called at once, or when the name is looked up.
    func plan(key: String, address: BindAddress, _ done: @escaping (Result<BindPlan, BindError>) -> Void) {
        guard case .lookUp(let host) = BindPlan(address) else { return done(.success(BindPlan(address))) }
        Resolver(loop).resolve(host: host, port: address.port) { answer in
            switch answer {
            case .success(let addresses): done(.success(.allOf(BindPlan.distinct(addresses))))
            case .failure(let error):
                done(.failure(BindError(key: key, address: address.settingText, reason: error.description)))
            }
        }
    }

    /// The sockets for another address of a port: those that the port has already, where the address is the same, and new ones.
    /// They count for nothing until `change`.
    func prepare(_ kind: ListenerKind, key: String, address: BindAddress, _ plan: BindPlan) throws(BindError) -> [ListeningSocket] {
        try prepare(kind, key: key, address: address, plan) { false }
    }

    private func prepare(
        _ kind: ListenerKind, key: String, address: BindAddress, _ plan: BindPlan, waitsInUse: () -> Bool
    ) throws(BindError) -> [ListeningSocket] {
        while true {
            do throws(SystemError) {
                return try open(plan, kind)
            } catch {
                guard error.isAddressInUse, waitsInUse() else {
                    throw BindError(key: key, address: address.settingText, reason: SystemError.text(of: error.code))
                }
            }
        }
    }

    /// From now on the port has these sockets: the new ones are accepted from, those that it had and that are not among them
    /// are closed, once what came to them is handed on.
    ///
    /// Where a new one has the same port number, a client that comes while the old one is being closed would be reset. So the
    /// old one lets no handshake begin, and stays until those that had begun are over.
    func change(_ kind: ListenerKind, to prepared: [ListeningSocket]) throws(SystemError) {
        closeLeaving(kind)
        for socket in sockets where socket.kind == kind && !prepared.contains(where: { $0 === socket }) {
            if kind != .udp, prepared.contains(where: { $0.address?.port == socket.address?.port }) {
                Listener.dropHandshakes(socket.descriptor)
                leaving.append(socket)
            } else {
                socket.retire()
            }
        }
        sockets = sockets.filter { $0.kind != kind } + prepared
        udpChanged()
        if !leaving.isEmpty {
            leavingTimer = CallbackTimer(loop) { [weak self] in self?.closeLeaving() }
            leavingTimer?.schedule(after: Self.handshakeTime)
        }
        try acceptFromNew()
    }

    /// Closes the sockets that leave: those of one port, or all.
    private func closeLeaving(_ kind: ListenerKind? = nil) {
        for socket in leaving where kind == nil || socket.kind == kind { socket.retire() }
        leaving = leaving.filter { kind != nil && $0.kind != kind }
        if leaving.isEmpty { leavingTimer = nil }
    }

    /// The sockets of a plan: all, or the error of the first that failed.
    private func open(_ plan: BindPlan, _ kind: ListenerKind) throws(SystemError) -> [ListeningSocket] {
        let own = sockets.filter { $0.kind == kind }
        var sockets: [ListeningSocket] = []
        var lastError: SystemError?
        let addresses: [SocketAddress]
        let needsOne: Bool
        switch plan {
        case .firstOf(let list): (addresses, needsOne) = (list, true)
        case .allOf(let list): (addresses, needsOne) = (list, false)
        case .lookUp: preconditionFailure("a name that was not looked up")
        }
        for var address in addresses {
            // A port that the kernel chose is the same for all addresses of a name.
            if address.port == 0, let first = sockets.first?.address { address.port = first.port }
            do throws(SystemError) {
                if address.port != 0, let known = own.first(where: { $0.address == address }) {
                    sockets.append(known)
                } else if kind == .udp {
                    sockets.append(ListeningSocket(kind, try DatagramBatch.bind(address)))
                } else {
                    sockets.append(ListeningSocket(kind, try Self.open(address, besides: own + leaving)))
                }
                if needsOne { break }
            } catch {
                guard error.isAddressMissing else { throw error }
                lastError = error
            }
        }
        if sockets.isEmpty, let lastError { throw lastError }
        return sockets
    }

    /// A socket for the address, which may overlap with those that the port has, or had a moment ago: the port goes from all
    /// addresses to one of them, say.
    private static func open(_ address: SocketAddress, besides own: [ListeningSocket]) throws(SystemError) -> OwnedDescriptor {
        let overlapping = own.filter { $0.address?.port == address.port }
        do throws(SystemError) {
            return try Listener.bind(address)
        } catch {
            guard error.isAddressInUse, !overlapping.isEmpty else { throw error }
        }
        for socket in overlapping { Listener.setSharesPort(socket.descriptor, true) }
        defer { for socket in overlapping { Listener.setSharesPort(socket.descriptor, false) } }
        let opened = try Listener.bind(address, sharesPort: true)
        Listener.setSharesPort(opened.raw, false)
        return opened
    }

    /// The addresses of a port, as the kernel says them. Agents without a socket of their own share the proxy's. Only the first
    /// addresses of `proxy.ports` are listed, because ranges would fill a log line.
    func addresses(_ kind: ListenerKind) -> [SocketAddress] {
        let own = sockets.filter { $0.kind == kind }.compactMap(\.address)
        return kind == .upstream && own.isEmpty ? addresses(.proxy) : kind == .tcp || kind == .udp ? Array(own.prefix(16)) : own
    }

    /// The number of listening sockets.
    var count: Int { sockets.count }

    /// The open ports of `proxy.ports`.
    var tcpPortNumbers: Set<UInt16> { Set(sockets.filter { $0.kind == .tcp }.compactMap { $0.address?.port }) }

    var udpSockets: [(address: SocketAddress, descriptor: Int32)] {
        sockets.filter { $0.kind == .udp }.compactMap { socket in socket.address.map { ($0, socket.descriptor) } }
    }

    /// For connections to come.
    func chooseCongestionControl(_ name: String, for kind: ListenerKind) throws(SystemError) {
        for socket in sockets where socket.kind == kind { try CongestionControl.choose(name, for: socket.descriptor) }
    }

    // MARK: Accepting

    /// Begins to accept on all ports.
    func accept(_ dispatcher: ConnectionDispatcher, counters: Counters, log: Logger) throws(SystemError) {
        acceptor = Acceptor(dispatcher: dispatcher, counters: counters, log: log)
        try acceptFromNew()
    }

    /// Whether clients and agents get in now.
    var admitsTraffic: Bool { acceptsTraffic && !holdsTraffic }

    /// Hands on what waits in the kernel's queues, as far as the workers have room. For long work without a turn of the loop.
    func acceptQueued(_ dispatcher: ConnectionDispatcher, counters: Counters) {
        guard admitsTraffic else { return }
        for socket in sockets where socket.kind != .udp && !dispatcher.gate.needsLoop(socket.kind) {
            for _ in 0..<dispatcher.roomForNew where !dispatcher.isFull {
                guard let connection = Listener.accept(from: socket.descriptor) else { break }
                counters.add(socket.kind.label.accepted)
                dispatcher.dispatch(connection, listener: socket.kind)
            }
        }
        dispatcher.run()
    }

    /// Begin before `accept`. `refusing` is for a long wait: clients would hang in the kernel's queue, but after a refusal they try
    /// their next address.
    func holdTraffic(refusing: Bool) {
        holdsTraffic = true
        refusesTraffic = refusing
        for socket in sockets where socket.kind != .udp && socket.kind.carriesTraffic {
            // `accept` tries again, and reports a failure.
            if refusing { socket.stopListening() } else { try? socket.listenAgain() }
        }
    }

    func releaseTraffic() throws(SystemError) {
        holdsTraffic = false
        refusesTraffic = false
        udpChanged()
        try acceptFromNew()
    }

    /// A socket that the loop can't take stays open, and is tried again every second. Its clients wait in the kernel's queue.
    private func acceptFromNew() throws(SystemError) {
        if refusesTraffic { holdTraffic(refusing: true) }
        guard let acceptor else { return }
        var failure: SystemError?
        for socket in sockets where socket.kind != .udp && !(holdsTraffic && socket.kind.carriesTraffic) {
            do throws(SystemError) {
                try socket.accept(
                    loop, warning: warning, dispatcher: acceptor.dispatcher, counters: acceptor.counters, log: acceptor.log)
            } catch {
                failure = error
            }
        }
        pauseOrResume()
        guard let failure else { return }
        acceptor.counters.add(.acceptPauses)
        retryTimer = retryTimer ?? CallbackTimer(loop) { [weak self] in try? self?.acceptFromNew() }
        retryTimer?.schedule(after: .seconds(1))
        throw failure
    }

    /// Lets connections wait in the kernel's queue, or takes them again: those of clients and agents, and those to the
    /// admin port.
    func setAccepting(traffic: Bool, admin: Bool) {
        acceptsTraffic = traffic
        acceptsAdmin = admin
        pauseOrResume()
    }

    private func pauseOrResume() {
        for socket in sockets { socket.setPaused(socket.kind.carriesTraffic ? !acceptsTraffic : !acceptsAdmin) }
    }

    /// Closes the ports of those kinds.
    func close(where isClosed: (ListenerKind) -> Bool) {
        closeLeaving()
        for socket in sockets where isClosed(socket.kind) { socket.retire() }
        sockets.removeAll { isClosed($0.kind) }
        udpChanged()
    }

    /// Takes all sockets out of the loop, for another program: connections that were accepted still come until `done` gets
    /// them.
    func detach(_ done: @escaping ([(kind: ListenerKind, descriptor: Int32)]) -> Void) {
        closeLeaving()
        var taken: [(kind: ListenerKind, descriptor: Int32)] = []
        let count = sockets.count
        for socket in sockets {
            let kind = socket.kind
            socket.detach { descriptor in
                taken.append((kind, descriptor.take()))
                if taken.count == count { done(taken) }
            }
        }
        sockets = []
        if count == 0 { done([]) }
    }
}

/// A listening socket: bound at first, then accepted from.
final class ListeningSocket {
    let kind: ListenerKind
    let address: SocketAddress?
    private var bound: OwnedDescriptor?
    private var listener: Listener?
    private var port: AcceptingPort?
    private var isListening = true
    /// systemd shares such a socket, and fails the socket's unit if it stops listening.
    private let isServiceManagers: Bool

    fileprivate init(_ kind: ListenerKind, _ descriptor: consuming OwnedDescriptor, isServiceManagers: Bool = false) {
        self.kind = kind
        self.isServiceManagers = isServiceManagers
        address = SocketAddress.name(of: descriptor.raw)
        bound = consume descriptor
    }

    fileprivate var descriptor: Int32 {
        if let listener { return listener.descriptor }
        return bound?.raw ?? -1
    }

    fileprivate func accept(
        _ loop: Loop, warning: AcceptWarning, dispatcher: ConnectionDispatcher, counters: Counters, log: Logger
    ) throws(SystemError) {
        guard let number = bound?.raw else { return }
        try listenAgain()
        let port = AcceptingPort(loop, kind, warning: warning, dispatcher: dispatcher, counters: counters, log: log)
        // The loop closes a descriptor that it can't take, so it gets a copy.
        listener = try Listener(loop, adopting: try FileContents.duplicate(number), delegate: port)
        bound = nil
        self.port = port
    }

    /// Only before `accept`. A Unix socket has no address, and could never listen again.
    fileprivate func stopListening() {
        guard isListening, !isServiceManagers, let address, let number = bound?.raw else { return }
        Listener.stopListening(number, keeping: address)
        isListening = false
    }

    fileprivate func listenAgain() throws(SystemError) {
        guard !isListening, let address else { return }
        try Listener.listenAgain(descriptor, on: address)
        isListening = true
    }

    fileprivate func setPaused(_ isPaused: Bool) {
        guard let port, let listener, port.isPaused != isPaused else { return }
        port.isPaused = isPaused
        if isPaused { listener.pause() } else { listener.resume() }
    }

    /// Closes it once the connections that came to it are handed on, those in the kernel's queue too.
    fileprivate func retire() {
        let port = port
        detach { descriptor in
            while let port, let connection = Listener.accept(from: descriptor.raw) { port.take(connection) }
            _ = consume descriptor
        }
    }

    fileprivate func detach(_ done: @escaping (consuming OwnedDescriptor) -> Void) {
        try? listenAgain()
        if let descriptor = bound.take() { return done(descriptor) }
        guard let port, let listener else { return }
        port.isClosed = true
        port.endPacing(listener)
        port.detached = done
        // A paused one is taken out as it is.
        listener.detach()
    }
}

/// What all ports share: what one of them is short of, all are.
final class AcceptWarning {
    var limit = WarningLimit()
}

/// Accepts from one socket.
private final class AcceptingPort: ListenerDelegate {
    private let loop: Loop
    private let kind: ListenerKind
    private let dispatcher: ConnectionDispatcher
    private let counters: Counters
    private let log: Logger
    private let warning: AcceptWarning
    private var resting: CallbackTimer?
    private var pace = AcceptPace()
    /// Set while the port accepts only as fast as the workers catch up.
    private var pacing: CallbackTimer?
    /// Accepting is paused by others.
    var isPaused = false
    var isClosed = false
    var detached: ((consuming OwnedDescriptor) -> Void)?

    private static let rest = Duration.milliseconds(100)

    init(
        _ loop: Loop, _ kind: ListenerKind, warning: AcceptWarning, dispatcher: ConnectionDispatcher, counters: Counters, log: Logger
    ) {
        self.loop = loop
        self.kind = kind
        self.warning = warning
        self.dispatcher = dispatcher
        self.counters = counters
        self.log = log
    }

    override func accepted(_ listener: Listener, descriptor: consuming OwnedDescriptor) {
        take(descriptor)
        guard kind.carriesTraffic, !isClosed, pace.mustPause(at: loop.now, isBehind: { dispatcher.isBehind }) else { return }
        listener.pause()
        guard pacing == nil else { return }
        counters.count(overload: .portsPaused)
        pacing = CallbackTimer(loop) { [weak self] in self?.acceptSome(listener) }
        pacing?.schedule(after: AcceptPace.interval)
    }

    /// A resumed listener would take the kernel's whole queue at once. So it resumes only when that queue is empty.
    private func acceptSome(_ listener: Listener) {
        guard !isPaused else { return endPacing(listener) }
        let room = dispatcher.roomForNew
        for _ in 0..<room {
            guard let connection = Listener.accept(from: listener.descriptor) else { return endPacing(listener) }
            take(connection)
        }
        if let length = pace.queueLength(after: room, at: loop.now) { listener.limitQueue(to: length) }
        pacing?.schedule(after: AcceptPace.interval)
    }

    func endPacing(_ listener: Listener) {
        guard pacing.take() != nil else { return }
        pace = AcceptPace()
        listener.limitQueue(to: nil)
        if !isPaused, !isClosed { listener.resume() }
    }

    /// Hands a connection on.
    func take(_ descriptor: consuming OwnedDescriptor) {
        counters.add(kind.label.accepted)
        dispatcher.dispatch(descriptor, listener: kind)
    }

    override func listenerDetached(_ listener: Listener, descriptor: consuming OwnedDescriptor) {
        let done = detached
        detached = nil
        done?(descriptor)
    }

    override func acceptFailed(_ listener: Listener, error: SystemError) {
        counters.add(.acceptPauses)
        if warning.limit.isDue(loop.now) {
            log.warn(.server, "cannot accept connections; trying again soon") {
                $0.field("port", kind.name)
                $0.field("err", error.description)
            }
        }
        let timer = CallbackTimer(loop) { [weak self] in
            guard let self else { return }
            resting = nil
            if !isPaused, !isClosed { listener.resume() }
        }
        timer.schedule(after: Self.rest)
        resting = timer
    }
}
