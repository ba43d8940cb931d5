// The trial run before an upgrade, seen from the running supervisor.

import PikoConfig
import PikoFeatureSeam
import PikoJSON
import PikoMemory
import PikoReactor
import PikoTelemetry

/// Runs the new program in a child process, where it rehearses the takeover on a copy of the state.
final class UpgradeTask: ChannelDelegate, UpgradeStep {
    private let parts: NodeParts
    private let supervisor: HeldProgram
    private let worker: HeldProgram
    /// Receives the report of a successful rehearsal, or the reason for a failure.
    private let done: (Result<JSONValue, StateError>) -> Void
    private var child: ChildProcess?
    private var report: Stream?
    private var text = ByteBuffer()
    private var timer: CallbackTimer?
    private var isOver = false

    /// The time for the rehearsal: a worker of the new program is started in it.
    static let rehearsalMax = Duration.seconds(20)

    init(_ parts: NodeParts, supervisor: HeldProgram, worker: HeldProgram, done: @escaping (Result<JSONValue, StateError>) -> Void) {
        self.parts = parts
        self.supervisor = supervisor
        self.worker = worker
        self.done = done
    }

    /// Starts the rehearsal.
    func start(_ taken: TakenState, _ cluster: Cluster?) throws(SystemError) {
        let state = try taken.memoryFile()
        var pair = try Sockets.pair(.stream)
        let theirs = pair.takeSecond()
        let stream = try Stream(parts.loop, adopting: pair.takeFirst())
        stream.delegate = self
        report = stream
        stream.resumeReading()
        var description = ProcessDescription(
            path: supervisor.path, arguments: ["piko-supervisor"] + parts.invocation.words,
            environment: ProgramEnvironment.strings + ["\(TakeOverMode.modeVariable)=\(TakeOverMode.rehearse.rawValue)"])
        description.executable = supervisor.descriptor.raw
        description.descriptors = [state.raw, worker.descriptor.raw, theirs.raw]
        let snapshot = try cluster.map { cluster throws(SystemError) in
            try MemoryFile.make(name: "piko-cluster", holding: cluster.snapshot.span).take()
        }
        defer { if let snapshot { _ = OwnedDescriptor(snapshot) } }
        if let snapshot { description.descriptors.append(snapshot) }
        description.diesWithParent = true
        child = try ChildProcess.spawn(parts.loop, description) { [weak self] status in self?.childEnded(status) }
        let timer = CallbackTimer(parts.loop) { [unowned self] in
            fail("the trial run of the new program took more than \(Self.rehearsalMax.components.seconds) s")
        }
        timer.schedule(after: Self.rehearsalMax)
        self.timer = timer
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        if text.count < 65_536 { text.append(bytes.span) }
    }

    override func channelEnded(_ channel: Channel) { reported() }
    override func channelFailed(_ channel: Channel, error: ChannelError) { reported() }

    private func reported() {
        report?.close()
        report = nil
        if let lastStatus { judge(lastStatus) }
    }

    private func childEnded(_ status: ExitStatus) {
        // What it reported is read first.
        if report == nil || isOver { judge(status) } else { lastStatus = status }
    }

    private var lastStatus: ExitStatus?

    private func judge(_ status: ExitStatus?) {
        guard !isOver else { return }
        let json = try? JSONValue.parse(text.span)
        if let json, json["ok"] == .bool(true) {
            isOver = true
            timer?.cancel()
            done(.success(json))
        } else if let reason = json?["error"]?.string {
            fail("the new program can't take over: \(reason)")
        } else {
            let ending = (status ?? lastStatus).map { "it ended with \($0)" } ?? "it said nothing"
            fail("the new program can't take over: \(ending)")
        }
    }

    func abandon(_ reason: String) { fail(reason) }

    private func fail(_ reason: String) {
        guard !isOver else { return }
        isOver = true
        timer?.cancel()
        report?.close()
        child?.signal(EndSignal.kill)
        done(.failure(StateError(reason)))
    }
}
