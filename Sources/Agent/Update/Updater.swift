// Performs the actions of `UpdateMachine` in a running agent. Only enrolled devices have one, and it reads no key and starts no timer or
// thread until there is an update.

internal import Glibc
internal import PikoBase
internal import PikoConfig
internal import PikoFleet
internal import PikoReactor
internal import PikoTelemetry

/// What the updater needs from the agent's process.
protocol UpdateHost: AnyObject {
    var connectSettings: AgentConfig.Connect { get }
    /// Hands over to a stored program, or else to the installed one. `handedOver` or `handoverFailed` follows.
    func handOver(toStored program: (digest: String, path: String)?)
    func signalSuccessor(_ number: Int32)
    func releasePredecessor()
}

/// A device's updates, in one process.
final class Updater {
    /// What the server is told. It no longer changes once another process has taken over.
    private(set) var report: UpdateReport?
    private(set) var result: UpdateMachine.Result?
    var reportChanged: () -> Void = {}
    var resultChanged: () -> Void = {}
    weak var host: (any UpdateHost)?

    private let context: ProgramContext
    private let surroundings: UpdateSurroundings
    private let identity: DeviceIdentity
    private let proxies: ProxyEnvironment
    private var machine: UpdateMachine
    private var download: ProgramDownload?
    private var timer: CallbackTimer?
    private var lastExplanation = ""
    private var afterGuarding: (() -> Void)?

    init(_ context: ProgramContext, _ surroundings: UpdateSurroundings, _ identity: DeviceIdentity, own: String?, proxies: ProxyEnvironment)
    {
        self.context = context
        self.surroundings = surroundings
        self.identity = identity
        self.proxies = proxies
        let facts = surroundings.folder.hasKept ? surroundings.facts(isIdentitySaved: identity.unsaved.isEmpty) : UpdateFacts()
        machine = UpdateMachine(surroundings.build, ownDigest: own, marker: surroundings.marker, facts, now: context.loop.now)
        report = machine.report
        result = machine.result
    }

    var takesOrders: Bool { machine.takesOrders }
    var isBusy: Bool { machine.isBusy }
    var isGuarding: Bool { machine.isGuarding }

    /// Runs `body` once no successor is on trial, which is usually at once.
    func afterTrial(_ body: @escaping () -> Void) {
        if machine.isGuarding { afterGuarding = body } else { body() }
    }

    func send(_ event: UpdateMachine.Event) {
        let actions = machine.handle(event, now: context.loop.now) { [surroundings, identity] in
            surroundings.facts(isIdentitySaved: identity.unsaved.isEmpty)
        }
        scheduleTimer()
        if machine.isInCharge { publish() }
        for action in actions { perform(action) }
        if !machine.isGuarding { afterGuarding.take()?() }
    }

    private func scheduleTimer() {
        guard machine.deadline != .never else { return timer?.cancel() ?? () }
        if timer == nil { timer = CallbackTimer(context.loop) { [unowned self] in send(.time) } }
        timer?.schedule(at: machine.deadline)
    }

    private func publish() {
        if exchange(&report, with: machine.report) != report { reportChanged() }
        guard exchange(&result, with: machine.result) != result else { return }
        if result?.state == .running("on trial") { context.logger.info(.main, "the update is on trial") }
        resultChanged()
    }

    private func perform(_ action: UpdateMachine.Action) {
        let (folder, logger) = (surroundings.folder, context.logger)
        switch action {
        case .fetch(let program, let kept):
            fetch(program, sparing: kept)
        case .cancelFetch:
            download = nil
        case .check(let digest):
            run { () throws(UpdateFailure) in try folder.checkProgram(digest) }
        case .start(let digest, let marker):
            start(digest, marker)
        case .handBack(let reason):
            logger.warn(.main, "returning to the installed program") { $0.field("reason", reason) }
            host?.handOver(toStored: nil)
        case .write(let marker):
            // The marker from the handover is still there, and is enough for the device to return.
            try? surroundings.write(marker)
        case .keep(let update, let digest):
            run(logging: "kept the update") { () throws(UpdateFailure) in try folder.keep(update, digest: digest) }
        case .deletePrograms:
            run(logging: "reverted to the installed program") { () throws(UpdateFailure) in try folder.revert() }
        case .releasePredecessor:
            host?.releasePredecessor()
        case .askSuccessorToHandBack, .killSuccessor:
            let isFinal = action == .killSuccessor
            logger.error(.main, "the new program has not passed its trial") { $0.field("signal", isFinal ? "SIGKILL" : "SIGUSR2") }
            host?.signalSuccessor(isFinal ? SIGKILL : SIGUSR2)
        case .explain(let reason):
            guard exchange(&lastExplanation, with: reason) != reason else { return }
            logger.warn(.main, "the kept program does not run") { $0.field("reason", reason) }
        }
    }

    private func run(logging success: StaticString? = nil, _ work: @escaping @Sendable () throws(UpdateFailure) -> Void) {
        context.loop.offload(work) { [self] outcome in
            if case .failure(let failure) = outcome { return send(.finished(failure)) }
            if let success { context.logger.info(.main, success) }
            send(.finished(nil))
        }
    }

    private func start(_ digest: String, _ marker: UpdateMarker) {
        do {
            try surroundings.write(marker)
        } catch {
            return send(.handoverFailed("cannot write to the runtime folder: \(error)"))
        }
        host?.handOver(toStored: (digest, surroundings.folder.programPath(digest)))
    }

    private func fetch(_ program: UpdateText.Program, sparing kept: String?) {
        guard let connect = host?.connectSettings else { return }
        context.logger.info(.main, "downloading the update") { $0.field("url", program.url) }
        let source: ProgramSource
        do {
            source = try ProgramSource(program.url, context, connect, proxies)
        } catch {
            return send(.finished(error))
        }
        let started = ProgramDownload(program, from: source, into: surroundings.folder, loop: context.loop)
        download = started
        started.progressed = { [unowned self] in send(.progress(percent: $0)) }
        started.finished = { [unowned self] failure in
            download = nil
            send(.finished(failure))
        }
        started.start(sparing: kept)
    }
}
