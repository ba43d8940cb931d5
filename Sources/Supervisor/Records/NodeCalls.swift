// Encrypted requests between supervisors, on the gossip port. Each call has its own connection, so no state outlives it.

import PikoBase
import PikoFeatureSeam
import PikoReactor
import PikoRecords

/// Calls services at other nodes, and answers their calls.
final class NodeCalls {
    typealias GuestService = (_ secret: [UInt8], _ host: String, _ request: [UInt8], _ reply: @escaping ([UInt8]) -> Void) -> Void

    /// The first byte of an answer to a node.
    private enum Status: UInt8 {
        case answered, unknownService, otherNode, tooLong
    }

    var cluster: () -> Cluster? = { nil }
    /// The secrets of nodes. Calls prove the first.
    var secrets: () -> Result<[[UInt8]], CallFailure> = { .failure(.noClusterKey) }
    /// The secrets of machines that are not members yet. They reach only `serveGuest`.
    var guestSecrets: () -> [[UInt8]] = { [] }
    var serveGuest: GuestService = { _, _, _, reply in reply([]) }
    private(set) var made: UInt64 = 0
    private(set) var failed: UInt64 = 0
    /// Incoming connections that proved no secret, or exceeded a limit.
    private(set) var refused: UInt64 = 0
    private let loop: Loop
    private var services: [String: Service] = [:]
    private var outgoing: [UInt64: CallConnection] = [:]
    /// Oldest first.
    private var incoming: [(host: String, connection: CallConnection)] = []
    private var isStopped = false

    private static let outgoingMax = 1_024
    private static let incomingMax = 512
    private static let strangersMax = 256
    private static let strangersOfOneMax = 128
    private static let requestTime = Duration.seconds(10)
    private static let earlyTime = Duration.seconds(1)
    private static let retryPause = Duration.milliseconds(200)
    private static let answerTime = Duration.seconds(120)

    init(_ loop: Loop) { self.loop = loop }

    func serve(_ name: String, _ service: @escaping Service) { services[name] = service }

    /// Ends all calls.
    func stop() {
        isStopped = true
        for connection in outgoing.values + incoming.map(\.connection) { connection.close(.failed("this node is stopping")) }
    }

    // MARK: Calling

    /// Calls `done` once, and never before it returns. `node` may be this node. `address` replaces the one that gossip knows.
    func call(
        _ node: String, at address: SocketAddress? = nil, _ service: String, _ body: [UInt8], timeout: Duration = .seconds(5),
        done: @escaping Completion
    ) {
        let request = NodeRequest(from: cluster()?.id ?? "", to: node, service: service, body: body)
        if node == request.sender, address == nil {
            return loop.afterTurn(DeferredCall { [self] in answer(request) { done(Self.result($0)) } })
        }
        made += 1
        do throws(CallFailure) {
            let (connection, number) = (try connect(request, at: address, timeout: timeout), made)
            outgoing[number] = connection
            connection.received = { [unowned self] answer in
                outgoing[number]?.close()
                done(Self.result(answer))
            }
            connection.closed = { [unowned self] failure in
                outgoing[number] = nil
                guard let failure else { return }
                failed += 1
                done(.failure(failure))
            }
        } catch {
            failed += 1
            loop.afterTurn(DeferredCall { done(.failure(error)) })
        }
    }

    /// For requests that may arrive twice. A node drops its calls for a moment while it is upgraded, so an early failure is retried.
    func callWithRetries(_ node: String, _ service: String, _ body: [UInt8], done: @escaping Completion) {
        callWithRetries(node, service, body, retries: 2, done: done)
    }

    private func callWithRetries(_ node: String, _ service: String, _ body: [UInt8], retries: Int, done: @escaping Completion) {
        let start = loop.now
        call(node, service, body) { [unowned self] result in
            guard case .failure(.failed) = result, retries > 0, !isStopped, loop.now - start < Self.earlyTime else { return done(result) }
            var timer: CallbackTimer?
            timer = CallbackTimer(loop) { [unowned self] in
                timer = nil
                callWithRetries(node, service, body, retries: retries - 1, done: done)
            }
            timer?.schedule(after: Self.retryPause)
        }
    }

    private func connect(_ request: NodeRequest, at given: SocketAddress?, timeout: Duration) throws(CallFailure) -> CallConnection {
        guard !isStopped else { throw .failed("this node is stopping") }
        guard outgoing.count < Self.outgoingMax else { throw .failed("this node has too many open calls") }
        guard let address = given == nil ? try cluster()?.callAddress(of: request.receiver) : given else {
            throw .failed("its address is not resolved yet")
        }
        guard let secret = try secrets().get().first, let wire = CallWire(calling: secret, request: request.bytes) else {
            throw .failed("the request is too large, or OpenSSL refuses TLS 1.3")
        }
        do throws(SystemError) {
            return CallConnection(try Stream(loop, connectTo: address), wire, timeout: timeout)
        } catch {
            throw .failed(error.description)
        }
    }

    static func result(_ answer: [UInt8]) -> Result<[UInt8], CallFailure> {
        switch answer.first.flatMap(Status.init) {
        case .answered: .success(Array(answer.dropFirst()))
        case .unknownService: .failure(.tooOld)
        case .otherNode: .failure(.failed("another node has its address"))
        case .tooLong: .failure(.failed("its answer is too large"))
        case nil: .failure(.failed("its answer is malformed"))
        }
    }

    // MARK: Answering

    /// Takes a connection to the gossip port. `bytes` followed the preamble.
    func accept(_ stream: Stream, from host: String, bytes: [UInt8]) {
        let ofNodes = (try? secrets().get()) ?? []
        let all = ofNodes + guestSecrets()
        makeRoom(for: host)
        guard !isStopped, incoming.count < Self.incomingMax, let wire = CallWire(accepting: all) else {
            refused += 1
            return stream.closeNow()
        }
        let connection = CallConnection(stream, wire, timeout: Self.requestTime)
        incoming.append((host, connection))
        connection.closed = { [unowned self] _ in
            incoming.removeAll { $0.connection === connection }
            if wire.provenSecret == nil { refused += 1 }
        }
        connection.received = { [unowned self] message in
            connection.setTimeout(Self.answerTime)
            guard let index = wire.provenSecret else { return connection.close() }
            // The keys may have changed since the handshake.
            if index >= ofNodes.count {
                serveGuest(all[index], host, message, connection.answer)
            } else if (try? secrets().get())?.contains(all[index]) == true, let request = NodeRequest(message) {
                answer(request, connection.answer)
            } else {
                connection.close()
            }
        }
        connection.receive(bytes.span)
    }

    /// Closes the oldest unfinished handshake, so that slow strangers keep no node out.
    private func makeRoom(for host: String) {
        let strangers = incoming.filter { $0.connection.wire.provenSecret == nil }
        let own = strangers.filter { $0.host == host }
        let crowd = own.count >= Self.strangersOfOneMax ? own : strangers.count >= Self.strangersMax ? strangers : []
        crowd.first?.connection.close()
    }

    private func answer(_ request: NodeRequest, _ reply: @escaping ([UInt8]) -> Void) {
        guard request.receiver == cluster()?.id ?? "" else { return reply([Status.otherNode.rawValue]) }
        guard let service = services[request.service] else { return reply([Status.unknownService.rawValue]) }
        service(request.body, request.sender) {
            reply($0.count < CallWire.messageBytesMax ? [Status.answered.rawValue] + $0 : [Status.tooLong.rawValue])
        }
    }
}

private final class DeferredCall: AfterTurn {
    private let work: () -> Void

    init(_ work: @escaping () -> Void) { self.work = work }

    override func run() { work() }
}
