// The agent's control socket. Each request acts as its signal does, and gets the result as its answer.
//
// A reload or an upgrade waits until nothing else is under way, so that it sees the files as they were when it was asked for.
// After a handover, the new process gets the waiting requests, each with its connection attached.

internal import PikoBase
internal import Glibc
internal import PikoMemory
internal import PikoReactor
internal import PikoTelemetry

/// Accepts requests from root and from the agent's own user.
final class ControlSocket: ListenerDelegate {
    /// One connection.
    private final class Asker: MessageDelegate {
        enum State: Equatable {
            case connected
            case waiting(ControlRequest)
            case running(ControlRequest)
        }

        let socket: MessageSocket
        var state = State.connected
        private unowned let owner: ControlSocket

        init(_ socket: MessageSocket, owner: ControlSocket) {
            self.socket = socket
            self.owner = owner
            super.init()
            socket.delegate = self
        }

        /// An asker that has gone needs no answer.
        func send(_ answer: ControlAnswer) {
            let bytes = answer.bytes
            _ = try? socket.send(bytes.span)
        }

        override func message(_ socket: MessageSocket, bytes: Span<UInt8>, descriptors: inout DescriptorList) {
            guard state == .connected else { return }
            let request = ControlRequest(rawValue: String(decoding: [UInt8](copying: bytes), as: UTF8.self))
            guard let request else { return owner.close(self, with: .failed("this agent knows only reload, upgrade and stop")) }
            guard let passedOn = descriptors.takeFirst() else { return owner.enqueue(request, from: self) }
            owner.close(self)
            if let asker = owner.adopt(passedOn) { owner.enqueue(request, from: asker) }
        }

        override func messageSocketEnded(_ socket: MessageSocket, error: SystemError?) {
            owner.close(self)
        }
    }

    private static let connectionsMax = 64
    private static let retryInterval = Duration.milliseconds(50)

    /// Whether a reload or an upgrade would begin at once.
    var isIdle: () -> Bool = { false }
    /// Acts as if this signal had come.
    var perform: (Int32) -> Void = { _ in }

    private let context: ProgramContext
    private var listener: Listener?
    private var askers: [Asker] = []
    private var timer: CallbackTimer?
    private var successor: Int32?
    private var isStopping = false

    /// Signals work without the socket, so a failure only warns.
    init(_ context: ProgramContext) {
        self.context = context
        super.init()
        timer = CallbackTimer(context.loop) { [unowned self] in advance() }
        do throws(SystemError) {
            listener = try Listener(context.loop, adopting: try ProcessSocket(agent: getpid()).listen(), delegate: self)
        } catch {
            context.logger.warn(.main, "cannot open the control socket") {
                $0.field("err", error.description)
                $0.field("hint", "piko agent reload, upgrade and stop will fail; send signals, or restart the agent")
            }
        }
    }

    // MARK: Results

    /// Answers those for whom this reload or upgrade was begun.
    func finish(_ request: ControlRequest, with answer: ControlAnswer) {
        for asker in askers where asker.state == .running(request) { close(asker, with: answer) }
    }

    /// Call it after the service manager has been told.
    func handedOver(to pid: Int32) {
        successor = pid
        finish(.upgrade, with: .ok("The agent has upgraded. Its new process ID is \(pid)."))
        advance()
    }

    /// The agent has begun to shut down.
    func stopping() {
        isStopping = true
        for request in [ControlRequest.reload, .upgrade] { finish(request, with: Self.refusalAtShutdown) }
    }

    private static var refusalAtShutdown: ControlAnswer { .failed("the agent is shutting down") }

    // MARK: Connections

    override func accepted(_ listener: Listener, descriptor: consuming OwnedDescriptor) {
        guard ProcessSocket.isTrusted(peerOf: descriptor) else {
            let rule = "only root and the agent's own user may ask it; as nobody in a user namespace, send the signal instead"
            return ProcessSocket.send(ControlAnswer.failed(rule).bytes, on: descriptor)
        }
        _ = adopt(descriptor)
    }

    override func acceptFailed(_ listener: Listener, error: SystemError) {
        timer?.schedule(after: Self.retryInterval)
    }

    private func adopt(_ descriptor: consuming OwnedDescriptor) -> Asker? {
        guard askers.count < Self.connectionsMax else {
            let refusal = ControlAnswer.failed("\(Self.connectionsMax) commands are already waiting for the agent; try again later")
            ProcessSocket.send(refusal.bytes, on: descriptor)
            return nil
        }
        guard let socket = try? MessageSocket(context.loop, adopting: descriptor) else { return nil }
        let asker = Asker(socket, owner: self)
        askers.append(asker)
        return asker
    }

    private func close(_ asker: Asker, with answer: ControlAnswer? = nil) {
        if let answer { asker.send(answer) }
        asker.socket.close()
        askers.removeAll { $0 === asker }
    }

    // MARK: Requests

    private func enqueue(_ request: ControlRequest, from asker: Asker) {
        context.logger.info(.main, "received request") { $0.field("request", request.rawValue) }
        guard request != .stop else { return stop(for: asker) }
        asker.state = .waiting(request)
        timer?.schedule(after: .zero)
    }

    /// The connection stays open, so that its end tells the asker of the exit. Unlike a second signal, a second request cuts nothing.
    private func stop(for asker: Asker) {
        asker.state = .running(.stop)
        let news = successor == nil ? "The agent has stopped." : "This process has stopped, but its successor goes on."
        asker.send(.ok(news))
        if !isStopping { perform(ControlRequest.stop.signal) }
    }

    private func advance() {
        listener?.resume()
        for request in [ControlRequest.reload, .upgrade] {
            let waiting = askers.filter { $0.state == .waiting(request) }
            if waiting.isEmpty { continue }
            if isStopping {
                for asker in waiting { close(asker, with: Self.refusalAtShutdown) }
            } else if let successor {
                for asker in waiting { pass(request, of: asker, to: successor) }
            } else if isIdle() {
                for asker in waiting { asker.state = .running(request) }
                perform(request.signal)
            } else {
                timer?.schedule(after: Self.retryInterval)
            }
        }
    }

    private func pass(_ request: ControlRequest, of asker: Asker, to successor: Int32) {
        do throws(SystemError) {
            let socket = try MessageSocket(context.loop, adopting: try ProcessSocket(agent: successor).connect())
            defer { socket.close() }
            let bytes = request.bytes
            try socket.send(bytes.span, descriptors: [asker.socket.descriptor])
            close(asker)
        } catch {
            close(asker, with: .failed("process \(successor) has taken over, and cannot be asked: \(error)"))
        }
    }
}
