// Carries `?forward=` to a node whose admin port can't be reached from here, as a call between supervisors.
//
// The workers at both ends get a Unix socket in place of the TCP connection. They write and check the same request and proof as
// over the network. The supervisors only pass the bytes on.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoMemory
import PikoReactor
import PikoRecords
import PikoTelemetry

/// Both ends of relayed admin requests.
final class AdminRelay: NodeFeature {
    private let parts: NodeParts
    private let dispatcher: ConnectionDispatcher
    private var outgoing: [(node: String, socket: WorkerSocket)] = []
    private var incoming: [WorkerSocket] = []
    private var isPaused = false
    private var warning = WarningLimit()

    private static let service = "admin"
    /// The asking worker takes it for a broken response.
    private static let noResponse: [UInt8] = [0]
    /// In each direction. Further requests wait.
    private static let requestsMax = 32
    /// A frozen node can't take all places.
    private static let requestsToOneMax = 8
    private static let requestBytesMax = 65_536
    /// Longer than the worker waits, so that its client gets a 504.
    private static let requestTime = Duration.seconds(16)
    private static let retryDelay = Duration.milliseconds(100)
    /// An upgrade waits for requests up to this age.
    private static let upgradeWait = Duration.seconds(1)

    init(_ parts: NodeParts, dispatcher: ConnectionDispatcher) {
        (self.parts, self.dispatcher) = (parts, dispatcher)
        parts.calls.serve(Self.service) { [unowned self] request, _, reply in answer(request, reply) }
    }

    func pause(_ scope: PauseScope) { isPaused = scope == .everything }

    var unfinishedWork: UnfinishedWork? {
        (incoming + outgoing.map(\.socket)).contains { parts.loop.now - $0.opened < Self.upgradeWait } ? .brief : nil
    }

    /// Answers a worker's `dialAdmin`.
    func dial(_ link: WorkerLink, _ number: UInt64, _ node: String) {
        let fail = { (code: UInt32) in _ = link.send(.dialFailed(request: number, code: code)) }
        guard !isPaused, outgoing.count < Self.requestsMax, outgoing.count(where: { $0.node == node }) < Self.requestsToOneMax,
            var pair = try? Sockets.pair(.stream), let stream = try? Stream(parts.loop, adopting: pair.takeFirst())
        else { return fail(DialCode.notNow) }
        let socket = WorkerSocket(stream, bytesMax: Self.requestBytesMax, time: Self.requestTime) { [unowned self] socket, request in
            guard let request else { return finish(socket) }
            send(request, to: node, for: socket, mayFail: false)
        }
        outgoing.append((node, socket))
        link.send(.dialed(request: number), taking: [pair.takeSecond().take()])
    }

    /// A failed call is repeated once, because the other node's upgrade may have cut it.
    private func send(_ request: [UInt8], to node: String, for socket: WorkerSocket, mayFail: Bool) {
        let timeLeft = Self.requestTime - (parts.loop.now - socket.opened)
        guard timeLeft > .zero else { return finish(socket) }
        parts.calls.call(node, Self.service, request, timeout: timeLeft) { [unowned self] result in
            let answer = try? result.get()
            if let answer, !answer.isEmpty { return finish(socket, answer) }
            if case .failure(let failure) = result, mayFail {
                warn(of: failure, at: node)
                return finish(socket)
            }
            socket.timer = CallbackTimer(parts.loop) { [unowned self, unowned socket] in
                send(request, to: node, for: socket, mayFail: answer == nil)
            }
            socket.timer?.schedule(after: Self.retryDelay)
        }
    }

    private func warn(of failure: CallFailure, at node: String) {
        guard warning.isDue(parts.loop.now) else { return }
        parts.log.warn(.cluster, "cannot pass an admin request to another node") {
            $0.field("other_node", node)
            $0.field("err", "\(failure)")
        }
    }

    private func finish(_ socket: WorkerSocket, _ answer: [UInt8] = []) {
        socket.stream.write(answer.span)
        socket.stream.close()
        outgoing.removeAll { $0.socket === socket }
    }

    /// An empty reply means "ask again".
    private func answer(_ request: [UInt8], _ reply: @escaping ([UInt8]) -> Void) {
        guard !isPaused, incoming.count < Self.requestsMax, request.count <= Self.requestBytesMax,
            var pair = try? Sockets.pair(.stream), let stream = try? Stream(parts.loop, adopting: pair.takeFirst())
        else { return reply([]) }
        incoming.append(
            WorkerSocket(stream, bytesMax: CallWire.messageBytesMax, time: Self.requestTime) { [unowned self] socket, answer in
                socket.stream.closeNow()
                incoming.removeAll { $0 === socket }
                reply(answer ?? Self.noResponse)
            })
        stream.write(request.span)
        dispatcher.dispatchRelayed(pair.takeSecond())
    }
}

/// Reads what a worker writes, up to its end or until it exceeds the limit. The receiver refuses a message that was cut.
private final class WorkerSocket: ChannelDelegate {
    let stream: Stream
    let opened: Instant
    var timer: CallbackTimer?
    private let bytesMax: Int
    private var message: [UInt8] = []
    private var done: ((WorkerSocket, [UInt8]?) -> Void)?

    /// Calls `done` once, with nil if the worker wrote nothing, failed or took too long.
    init(_ stream: Stream, bytesMax: Int, time: Duration, done: @escaping (WorkerSocket, [UInt8]?) -> Void) {
        (self.stream, self.bytesMax, self.done, opened) = (stream, bytesMax, done, stream.loop.now)
        super.init()
        timer = CallbackTimer(stream.loop) { [weak self] in self?.end(nil) }
        timer?.schedule(after: time)
        stream.delegate = self
        stream.resumeReading()
    }

    private func end(_ bytes: [UInt8]?) {
        guard let done = done.take() else { return }
        timer?.cancel()
        message = []
        done(self, bytes)
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        guard done != nil else { return stream.pauseReading() }
        message += [UInt8](copying: bytes.span)
        if message.count > bytesMax { end(message) }
    }

    override func channelEnded(_ channel: Channel) { end(message.isEmpty ? nil : message) }
    override func channelFailed(_ channel: Channel, error: ChannelError) { end(nil) }
}
