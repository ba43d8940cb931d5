// The process whose place this one is to take: told how it goes, and heard when the place is free. The socket stays open until that
// process ends. At the next upgrade it goes to the new process, so the one that serves reaches all that it has replaced.

internal import PikoBase
internal import Glibc
internal import PikoMemory
internal import PikoReactor

/// What was found at the start of a process that another one started to take its place.
struct Inheritance {
    let note: HandoverNote
    /// Nil if the old process has sent none.
    let seed: String?

    /// What the environment says; the variable is gone from it afterwards. nil: nobody's place is to be taken.
    static func take() -> Inheritance? {
        let text = ProgramEnvironment.variables[HandoverNote.variable]
        let seed = ProgramEnvironment.variables[HandoverNote.seedVariable]
        ProgramEnvironment.remove([HandoverNote.variable, HandoverNote.seedVariable])
        // The descriptors must be what the note says: it may have been inherited by accident.
        guard let text, let note = HandoverNote(text), DescriptorKind(of: HandoverNote.socketDescriptor) == .messageSocket,
            note.metricsDescriptors.allSatisfy({ DescriptorKind(of: $0) == .listeningSocket })
        else { return nil }
        return Inheritance(note: note, seed: seed)
    }

    /// Before there is a loop: this process can't run.
    func fail(_ reason: String) {
        InheritedOutput.write(
            descriptor: HandoverNote.socketDescriptor, bytes: HandoverMessage.failed(reason).text.utf8Span.span)
    }
}

/// The other end.
final class Predecessor: MessageDelegate {
    private var socket: MessageSocket?
    weak var succession: AgentHandover?
    private var left: (() -> Void)?
    private var refused: () -> Void = {}
    private var heir: Successor?

    /// `left`: the place is free, because the old process said so, or because it is gone. `refused`: it keeps its place.
    init(_ loop: Loop, left: @escaping () -> Void, refused: @escaping () -> Void) throws(SystemError) {
        self.left = left
        self.refused = refused
        super.init()
        socket = try MessageSocket(loop, adopting: OwnedDescriptor(HandoverNote.socketDescriptor))
        socket?.delegate = self
        send(.started(version: BuildInfo.version))
    }

    /// A process that an earlier one has replaced.
    init(_ loop: Loop, adopting descriptor: consuming OwnedDescriptor) throws(SystemError) {
        super.init()
        socket = try MessageSocket(loop, adopting: descriptor)
        socket?.delegate = self
    }

    /// Nil once the process has ended. It has made the socket, and holds it until then.
    var pid: Int32? {
        guard let socket, let pid = try? Sockets.credentials(of: socket.descriptor).process, pid > 0 else { return nil }
        return pid
    }

    /// Makes the process close its connections and end, as after a second signal. Two equal signals could merge into one.
    func cut() {
        guard let pid else { return }
        kill(pid, SIGTERM)
        kill(pid, SIGINT)
    }

    /// From now on, the process hears from `successor`.
    func leave(to successor: Successor) {
        heir = successor
        socket?.detach()
    }

    /// This process serves.
    func ready() { send(.ready) }

    func send(_ message: HandoverMessage) {
        // An old process that is gone is heard of below.
        _ = try? socket?.send(Array(message.text.utf8).span)
    }

    override func message(_ socket: MessageSocket, bytes: Span<UInt8>, descriptors: inout DescriptorList) {
        switch HandoverMessage(String(decoding: [UInt8](copying: bytes), as: UTF8.self)) {
        case .takeOver: left.take()?()
        case .giveUp:
            self.socket.take()?.close()
            refused()
        case .call(let listener, let call): succession?.pass(call: Array(call.utf8), to: listener)
        case .earlierProcess:
            guard let descriptor = descriptors.takeFirst(), let earlier = try? Predecessor(socket.loop, adopting: descriptor)
            else { return }
            succession?.add(earlier)
        case .started, .ready, .failed, .nodeGone, .trialOver, .listeners, nil: break
        }
    }

    override func messageSocketEnded(_ socket: MessageSocket, error: SystemError?) {
        self.socket = nil
        left.take()?()
        succession?.remove(self)
    }

    override func messageSocketDetached(_ socket: MessageSocket, descriptor: consuming OwnedDescriptor) {
        self.socket = nil
        heir.take()?.pass(earlierProcess: descriptor)
        succession?.remove(self)
    }
}
