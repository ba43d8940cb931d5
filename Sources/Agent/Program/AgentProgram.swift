// `piko agent`: all listeners of a configuration and the metrics port; reloads, upgrades and the end. `ProgramMachine` decides
// what follows what.

internal import PikoBase
internal import PikoConfig
internal import Glibc
internal import PikoReactor
internal import PikoTelemetry
internal import PikoText
internal import PikoTunnels

/// A running agent.
final class AgentProgram: UpdateHost {
    private let context: ProgramContext
    private let source: ConfigurationSource
    private let environment: ProxyEnvironment
    private let start: ProgramStart?
    private let inheritance: Inheritance?
    /// A process that has not taken over yet has nothing to say.
    private var services: ServiceManager
    private let serviceSettings: ServiceSettings
    private let registry = MetricsRegistry()
    private let metrics: MetricsPort
    private let control: ControlSocket
    private let listeners: ListenerSet
    private let fleet: FleetAgent
    private let updater: Updater?
    /// The configuration with the device's name and the listeners from the server.
    private var config: AgentConfig
    private var credentials: AgentCredentials
    private let screen: LiveScreen?
    private let observers: Observers
    private var reading: ConfigurationSource.Reading
    /// The configuration at the start.
    private let firstConfig: AgentConfig
    private var reloads = ReloadReport()
    private var trial = ConfigurationTrial<ConfigurationSource.Reading>()
    /// The end of the trial.
    private var revertTimer: CallbackTimer?
    /// Tries again to keep a copy.
    private var keepTimer: CallbackTimer?
    private var machine = ProgramMachine()
    private var predecessor: Predecessor?
    /// SIGHUP came before this process took over, which is what a reload needs.
    private var reloadsLater = false
    /// New processes that live: one that takes over or is being started, and those that were given up and have not ended.
    private var successors: [Successor] = []
    /// Whether it was said that the agent is ready.
    private var isAnnounced = false
    /// The end of the grace period or of the drain.
    private var limit: CallbackTimer?
    private var drainDeadline = Instant.never
    /// Tells the service manager how it goes, now and then.
    private var statusTimer: CallbackTimer?
    private var folder: FolderServer?
    private var hangupTimer: CallbackTimer?
    private var hasConnected = false
    private let logsToTerminal = ProgramEnvironment.isTerminal(2)

    /// An upgrade may take one attempt to connect, and this.
    private static let upgradeReserve = Duration.seconds(5)
    /// The service manager restarts a crashed unit only when all of its processes have ended.
    private static let timeAfterCrash = Duration.seconds(3)
    private static let statusInterval = Duration.seconds(1)

    init(
        _ source: ConfigurationSource, environment: ProxyEnvironment, start: ProgramStart?, inheritance: Inheritance?,
        services settings: ServiceSettings
    ) throws(ProgramError) {
        self.source = source
        self.environment = environment
        self.start = start
        self.inheritance = inheritance
        serviceSettings = settings
        let credentials: AgentCredentials
        do throws(ProgramError) {
            (reading, credentials) = try Self.firstReading(source, environment)
        } catch {
            if inheritance == nil { KeptRescue.execute(source.invocation, start: start, services: settings, reason: error.description) }
            throw error
        }
        // The old process serves that listener, and this one would close it.
        if inheritance != nil, let mistake = reading.configuration.tolerated.first(where: \.isEmptyAllowList) {
            throw ProgramError("\(ConfigError(mistake.message))")
        }
        let config = reading.configuration.value
        firstConfig = config
        let output: AgentOutput = LiveScreen.output(for: config, command: source.invocation.command)
        screen = LiveScreen(output)
        context = try ProgramContext(
            backend: config.ioBackend, log: config.log, format: output == .text ? .human : .json, sink: screen ?? StandardErrorSink.shared)
        services = ServiceManager(context.loop, inheritance == nil ? settings : ServiceSettings())
        metrics = MetricsPort(context, registry)
        // Before the first log line, because a script may answer that with a signal. The handler runs only once the loop does.
        weak var program: AgentProgram?
        try context.watchSignals([SIGTERM, SIGINT, SIGHUP, SIGUSR2]) { program?.signalled($0) }
        control = ControlSocket(context)
        for error in reading.configuration.tolerated {
            context.logger.error(.main, "a setting is wrong, and will be refused at the next reload") {
                $0.field("key", error.key)
                $0.field("err", error.message)
                if error.isEmptyAllowList { $0.field("hint", "until then, this listener admits nobody") }
            }
        }
        if let reason = reading.whyNotTheFile {
            context.logger.error(.main, "the configuration can't be used; starting with the last good one") {
                $0.field("err", reason)
                $0.field("path", source.lastGoodPath ?? "")
            }
        } else if inheritance == nil, let path = source.lastGoodPath, let copy = try? source.readLastGood(path, reason: Self.unproven),
            copy.bytes != reading.bytes
        {
            trial = ConfigurationTrial(alternative: copy)
        }
        for warning in config.warnings {
            context.logger.warn(.main, "probably a mistake in the configuration") {
                $0.field("key", warning.key)
                $0.field("err", warning.message)
            }
        }
        if let hint = UnusedLogin.hint(source.invocation, config, environment: ProgramEnvironment.variables) {
            context.logger.warn(.main, "the agent does not use your login") { $0.field("hint", hint) }
        }
        context.announce(credentials.routes)
        fleet = try FleetAgent(context, config)
        updater = fleet.attachUpdater(source.invocation, start: start, services: settings, proxies: environment)
        (self.config, self.credentials) = fleet.served(config, credentials)
        listeners = ListenerSet(context, registry, self.config, self.credentials, seed: inheritance?.seed)
        observers = Observers(context, listeners, screen)
        program = self
        try begin()
    }

    /// What the agent starts with: the file, or the copy of the last good one with why the file is not used.
    private static func firstReading(
        _ source: ConfigurationSource, _ environment: ProxyEnvironment
    ) throws(ProgramError) -> (ConfigurationSource.Reading, AgentCredentials) {
        do throws(ConfigError) {
            let reading = try source.read()
            return (reading, try AgentCredentials(reading: reading.configuration.value, environment: environment))
        } catch {
            guard let path = source.lastGoodPath else { throw ProgramError("\(error)") }
            do throws(ConfigError) {
                let reading = try source.readLastGood(path, reason: error.description)
                return (reading, try AgentCredentials(reading: reading.configuration.value, environment: environment))
            } catch let second {
                throw ProgramError("\(error)\n\(second) (in the copy at --config.last-good-path)")
            }
        }
    }

    /// The listening sockets of the process before are for this configuration, too.
    private var inheritsMetrics: Bool {
        guard let note = inheritance?.note else { return false }
        return config.metrics.isEnabled && note.metricsCount > 0 && note.metricsAddress == config.metrics.bindAddress.settingText
    }

    private func begin() throws(ProgramError) {
        limit = CallbackTimer(context.loop) { [unowned self] in self.send(.timeExpired) }
        revertTimer = CallbackTimer(context.loop) { [unowned self] in self.revert() }
        keepTimer = CallbackTimer(context.loop) { [unowned self] in self.keepCopy(isFirst: false) }
        statusTimer = CallbackTimer(context.loop) { [unowned self] in self.services.status(self.status) }
        control.isIdle = { [unowned self] in self.machine.isRunning && self.predecessor == nil }
        control.perform = { [unowned self] in self.signalled($0) }
        listeners.changed = { [unowned self] in self.listenersChanged() }
        fleet.control?.apply = { [unowned self] in self.servePushedListeners() }
        fleet.control?.watches = { [unowned self] in self.listeners.watches }
        updater?.host = self
        listeners.finished = { [unowned self] in self.send(.workFinished) }
        if let note = inheritance?.note {
            do {
                predecessor = try Predecessor(
                    context.loop, left: { [unowned self] in self.takeOver() }, refused: { [unowned self] in self.giveUp() })
            } catch {
                throw ProgramError("\(error)")
            }
            if !inheritsMetrics { for number in note.metricsDescriptors { _ = OwnedDescriptor(number) } }
        }
        if !inheritsMetrics { try openMetrics() }
        observers.attach(config)
        if predecessor == nil { try observers.listen() }
        scheduleRevert()
    }

    private func openMetrics() throws(ProgramError) {
        do throws(ProgramError) {
            try metrics.open(config.metrics)
        } catch {
            // Where nobody can walk to, the tunnel is more than its metrics.
            guard source.lastGoodPath != nil else { throw error }
            context.logger.error(.main, "cannot serve metrics") { $0.field("err", error.description) }
        }
    }

    /// Starts the file server that the only listener leads to.
    func share(_ folder: FolderServer?) throws(ProgramError) {
        guard let folder else { return }
        self.folder = folder
        folder.files.report = { [logger = context.logger] problem in
            logger.warn(.main, "the link's new target is not served") { $0.field("err", problem) }
        }
        try folder.start(context.loop)
        for watch in listeners.watches { watch.target = folder.files.path }
        context.logger.info(.main, "sharing a folder") { $0.field("path", folder.files.path) }
    }

    /// Without a terminal, sshd sends no signal when the session ends.
    private func endAtHangup() {
        hangupTimer = CallbackTimer(context.loop) { [unowned self] in
            guard machine.isServing else { return }
            // Revoking an SSH user also removes the token's file, so the agent may not hear the server's reason.
            let file = config.connect.token.file
            let isRevoked = listeners.watches.contains(where: \.isRevoked) || !file.isEmpty && FileAccess.isMissing(file)
            if isRevoked { context.logger.warn(.main, "the token is revoked, so this session ends") }
            if Console.isOutputClosed || isRevoked { send(.terminate) } else { hangupTimer?.schedule(after: .milliseconds(500)) }
        }
        hangupTimer?.schedule(after: .zero)
    }

    /// Runs at the first connection. A fleet may intend these things, but they are a surprise on a laptop.
    private func warnOfSurprises() {
        guard !hasConnected, listeners.connectedCount > 0 else { return }
        hasConnected = true
        guard source.invocation.isShort, inheritance == nil, let watch = listeners.watches.first else { return }
        if AddresslessName.applies(to: watch, config) {
            context.logger.warn(.main, "this name cannot be part of a host name, so it gets no public address") {
                $0.field("endpoint-id", watch.endpoint)
                $0.field("hint", AddresslessName.advice)
            }
        }
        guard watch.anyService?.otherTunnels ?? 0 > 0 else { return }
        context.logger.warn(.main, "another agent already serves this endpoint") {
            $0.field("endpoint-id", watch.endpoint)
            $0.field("hint", "each gets a share of the requests; stop one of them, or choose another name")
        }
    }

    /// Unlike `piko http`, `agent start` uses a login only when it is asked to.
    private func suggestLogin() {
        // Otherwise the start has already said so.
        guard UnusedLogin.hint(source.invocation, config, environment: ProgramEnvironment.variables) == nil else { return }
        guard source.invocation.command == .agentStart, source.invocation.profile == nil else { return }
        guard config.connect.token == TokenConfig(), !fleet.enrols else { return }
        guard (try? Login.find(nil, environment: ProgramEnvironment.variables)) != nil else { return }
        context.logger.warn(.main, "the agent does not use your login") { $0.field("hint", "add --profile default") }
    }

    /// Runs until a signal; the exit status.
    func run() -> Int32 {
        if source.invocation.endsAtHangup { endAtHangup() }
        listeners.start()
        // Somebody at a terminal wants to know now, and not with the first request.
        if logsToTerminal || screen != nil { listeners.tryServices() }
        return context.run()
    }

    // MARK: Readiness

    /// For people who ask the service manager.
    private var status: String {
        var text = "\(listeners.connectedCount) of \(listeners.count) listeners connected"
        let (all, connected) = listeners.tunnelCounts
        if all > listeners.count { text += " (\(connected) of \(all) tunnels)" }
        let unreachable = listeners.unreachableServices
        if !unreachable.isEmpty { text += "; no answer from the service of \(unreachable.joined(separator: ", "))" }
        if reading.whyNotTheFile != nil { text += "; the configuration is the last good one" }
        return text + reloads.statusSuffix
    }

    private func listenersChanged() {
        guard machine.isServing else { return }
        proveIfConnected()
        warnOfSurprises()
        observers.reporter?.changed()
        updater?.send(.connection(isUp: listeners.connectedCount > 0))
        if isAnnounced {
            if statusTimer?.isScheduled == false { statusTimer?.schedule(after: Self.statusInterval) }
            return
        }
        let needed = min(inheritance?.note.connectedCount ?? 0, listeners.count)
        guard listeners.isSettled, listeners.connectedCount >= needed else { return }
        isAnnounced = true
        if listeners.connectedCount == 0 { suggestLogin() }
        if let predecessor { return predecessor.ready() }
        services.ready(status: status)
        updater?.send(.began)
    }

    /// The process before leaves: from now on this one speaks for the service.
    private func takeOver() {
        if let predecessor = predecessor.take() { listeners.succession.add(predecessor) }
        isAnnounced = true
        services = ServiceManager(context.loop, serviceSettings)
        guard machine.isServing else {
            services.stopping(status: "draining")
            return
        }
        context.logger.info(.main, "took over")
        observers.listen(after: ListenerSet.overlap)
        if inheritsMetrics, let note = inheritance?.note { metrics.open(config.metrics, inherited: note.metricsDescriptors) }
        services.ready(status: status)
        updater?.send(.began)
        if reloadsLater { send(.reload) }
    }

    /// The process before stays.
    private func giveUp() {
        // A signal may have come before, and a second one ends all at once.
        if machine.isServing { send(.terminate) }
    }

    // MARK: Signals

    private func signalled(_ number: Int32) {
        switch number {
        case SIGHUP:
            if logsToTerminal && !ProgramEnvironment.isTerminal(2) {
                // The terminal is gone, and with it whoever ran the agent in it.
                send(.terminate)
            } else if predecessor != nil {
                reloadsLater = true
            } else {
                send(.reload)
            }
        case SIGUSR2: send(.upgrade)
        default: send(.terminate)
        }
    }

    private func send(_ event: ProgramMachine.Event) {
        if event == .terminate { updater?.send(.stopping) }
        switch machine.handle(event) {
        case .none:
            break
        case .reload:
            reload()
        case .startSuccessor:
            startSuccessor()
        case .handOver(let isReloadWanted):
            handOver(isReloadWanted: isReloadWanted)
        case .drain:
            services.stopping(status: "draining")
            control.stopping()
            for successor in successors where event == .terminate && !isReplaced { successor.giveUp() }
            // The stop waits for the replaced processes, so none of them may wait for this one's trial.
            releasePredecessor()
            drain(config.gracePeriod)
        case .end(let code, let cutting):
            end(code, cutting: cutting)
        case .refuse(let refusal):
            context.logger.warn(.main, "the signal has no effect") {
                $0.field("reason", refusal == .ending ? "the process is ending" : "an upgrade is under way")
            }
        }
    }

    // MARK: Reload

    private func reload() {
        services.reloading()
        do throws(ConfigError) {
            try goOver(to: try source.read(), isRevert: false)
        } catch {
            reloadFailed("\(error)")
        }
    }

    private func goOver(to next: ConfigurationSource.Reading, isRevert: Bool) throws(ConfigError) {
        let credentials = try AgentCredentials(reading: next.configuration.value, environment: environment)
        metrics.change(to: next.configuration.value.metrics) { [unowned self] failure in
            guard self.machine.isServing else { return }
            if let failure {
                guard isRevert else { return self.reloadFailed("\(failure)") }
                // Nothing is in the way of going back.
                self.context.logger.error(.main, "cannot serve metrics") { $0.field("err", failure.description) }
            }
            self.use(next, credentials, isRevert: isRevert)
        }
    }

    private func reloadFailed(_ reason: String) {
        context.logger.error(.main, "reload failed, nothing changed") { $0.field("err", reason) }
        reloads.failed(reason)
        services.ready(status: status)
        control.finish(.reload, with: reloads.answer)
        send(.reloadDone)
    }

    private func use(_ next: ConfigurationSource.Reading, _ credentials: AgentCredentials, isRevert: Bool) {
        let mayRevert = max(config.revertAfter, next.configuration.value.revertAfter) > .zero
        let before = config
        (config, self.credentials) = fleet.served(next.configuration.value, credentials)
        let plan = ReloadPlan(from: before, to: config, provesConnect: mayRevert || source.lastGoodPath != nil)
        let fixedByFlags = next.configuration.keysFixedByFlags(since: reading.configuration)
        var replaced = reading
        let wasConnected = listeners.connectedCount > 0
        reading = next
        if isRevert {
            trial.wentBack(from: replaced)
        } else {
            replaced.whyNotTheFile = replaced.whyNotTheFile ?? Self.unproven
            trial.reloaded(from: replaced, wasConnected: wasConnected)
        }
        context.logger.change(level: config.log.level, subsystems: config.log.subsystems)
        context.announce(credentials.routes)
        listeners.apply(plan, config, self.credentials)
        observers.attach(config)
        observers.listen(after: .zero)
        context.logger.info(.main, "reloaded") {
            $0.field("listeners_kept", plan.keptCount)
            $0.field("listeners_changed", plan.replacedCount)
            $0.field("listeners_added", plan.addedCount)
            $0.field("listeners_removed", plan.removed.count)
        }
        if !fixedByFlags.isEmpty {
            context.logger.warn(.main, "ignored changes to settings that flags override") { $0.field("keys", fixedByFlags) }
        }
        let restartKeys = ReloadPlan.restartKeys(from: firstConfig, to: next.configuration.value)
        reloads.applied(restartKeys: restartKeys, isRevert: isRevert)
        if !restartKeys.isEmpty {
            context.logger.warn(.main, "a restart is needed to apply the changed settings") { $0.field("keys", restartKeys) }
        }
        proveIfConnected()
        scheduleRevert()
        services.ready(status: status)
        if !isRevert { control.finish(.reload, with: reloads.answer) }
        send(.reloadDone)
    }

    /// The listeners from the server have changed. Returns false if this is no time to apply that.
    private func servePushedListeners() -> Bool {
        guard machine.isRunning, predecessor == nil else { return false }
        let (before, own) = (config, reading.configuration.value)
        credentials.services = Array(credentials.services.prefix(own.listeners.count))
        (config, credentials) = fleet.served(own, credentials)
        listeners.apply(ReloadPlan(from: before, to: config, provesConnect: false), config, credentials)
        observers.attach(config)
        return true
    }

    // MARK: The last good one

    private static let unproven = "no listener connected with the new configuration"
    private static let keepInterval = Duration.seconds(30)
    private static let revertAgainInterval = Duration.seconds(15)

    /// A listener that connected with this configuration proves it: it becomes the copy, and nothing goes back any more.
    private func proveIfConnected() {
        guard listeners.connectedCount > 0, trial.connected() else { return }
        revertTimer?.cancel()
        keepCopy(isFirst: true)
    }

    private func keepCopy(isFirst: Bool) {
        keepTimer?.cancel()
        guard trial.isProven, reading.whyNotTheFile == nil else { return }
        do throws(SystemError) {
            guard try source.keep(reading.bytes) else { return }
            context.logger.info(.main, "kept a copy of the configuration") { $0.field("path", source.lastGoodPath ?? "") }
        } catch {
            // Its folder may not be there yet.
            keepTimer?.schedule(after: Self.keepInterval)
            guard isFirst else { return }
            context.logger.warn(.main, "can't keep a copy of the configuration") { $0.field("err", error.description) }
        }
    }

    private func scheduleRevert() {
        revertTimer?.cancel()
        guard !trial.isProven, let last = trial.before?.configuration.value else { return }
        let time = last.revertAfter > .zero ? last.revertAfter : config.revertAfter
        if time > .zero { revertTimer?.schedule(after: time) }
    }

    private func revert() {
        guard machine.isServing, let last = trial.before else { return }
        // One thing at a time.
        guard machine.isRunning else {
            revertTimer?.schedule(after: .seconds(1))
            return
        }
        context.logger.error(.main, "no listener has connected; restoring the previous configuration") {
            if let reason = last.whyNotTheFile { $0.field("reason", reason) }
        }
        do throws(ConfigError) {
            try goOver(to: last, isRevert: true)
        } catch {
            context.logger.error(.main, "cannot restore the previous configuration; retrying") { $0.field("err", error.description) }
            revertTimer?.schedule(after: Self.revertAgainInterval)
        }
    }

    // MARK: Upgrade

    /// Whether another process has taken over.
    private var isReplaced = false
    /// For a moment it and this one both serve.
    private var overlap: CallbackTimer?
    /// What the updater wants to start in place of the installed program.
    private var storedStart: ProgramStart?
    /// Unlike the updater's phase, this outlasts the SIGTERM that follows the successor's crash.
    private var isSuccessorOnTrial = false
    private var crashTimer: CallbackTimer?

    private func startSuccessor() {
        let start = storedStart.take() ?? self.start
        guard System.processIdentifier != 1 else {
            upgradeFailed("this is process 1, so the container would end with it; start a container with the new image instead")
            return
        }
        guard screen == nil || !logsToTerminal else {
            upgradeFailed("the new process would leave this terminal, and Ctrl+C could not stop it; restart the share instead")
            return
        }
        guard predecessor == nil else {
            upgradeFailed("the previous upgrade is still running")
            return
        }
        guard revertTimer?.isScheduled != true else {
            upgradeFailed("the last reload may still be rolled back; retry once the agent has connected")
            return
        }
        guard let start else {
            upgradeFailed("cannot find this program's path and arguments; restart the agent instead")
            return
        }
        let note = HandoverNote(
            connectedCount: listeners.connectedCount, metricsCount: metrics.descriptors.count,
            metricsAddress: metrics.settings.bindAddress.settingText)
        let seed = "\(HandoverNote.seedVariable)=\(listeners.seed)"
        context.logger.info(.main, "upgrading") { $0.field("path", start.path) }
        services.status("upgrading")
        do {
            let successor = try Successor(
                start, note, variables: serviceSettings.variables + [seed], metrics: metrics.descriptors, loop: context.loop,
                logger: context.logger,
                limits: .init(readyMax: config.connect.timeout + Self.upgradeReserve, graceMax: config.gracePeriod + .seconds(2))
            ) { [unowned self] result in
                switch result {
                case .success: self.send(.successorReady)
                case .failure(let error): self.upgradeFailed("\(error)")
                }
            }
            successors.append(successor)
            successor.trialEnded = { [unowned self] in
                self.isSuccessorOnTrial = false
                self.updater?.send(.trialOver)
            }
            successor.listenersChanged = { [unowned self] in self.listeners.follow($0) }
            successor.ended = { [unowned self, unowned successor] status in
                if self.isReplaced, self.successors.last === successor {
                    self.context.logger.warn(.main, "the new process ended") { $0.field("status", status.description) }
                    if self.isSuccessorOnTrial { self.endAfterCrash() }
                    self.updater?.send(.trialOver)
                }
                self.successors.removeAll { $0 === successor }
            }
        } catch {
            upgradeFailed("\(error)")
        }
    }

    private func endAfterCrash() {
        crashTimer = CallbackTimer(context.loop) { [unowned self] in self.send(.timeExpired) }
        crashTimer?.schedule(after: Self.timeAfterCrash)
    }

    private func upgradeFailed(_ reason: String) {
        context.logger.error(.main, "upgrade failed, nothing changed") { $0.field("err", reason) }
        services.status("\(status); the last upgrade failed: \(reason)")
        control.finish(.upgrade, with: .failed("the upgrade failed, and the agent keeps running: \(reason)"))
        updater?.send(.handoverFailed(reason))
        send(.successorFailed)
    }

    private func handOver(isReloadWanted: Bool) {
        guard let successor = successors.last else { preconditionFailure("nobody to hand over to") }
        isReplaced = true
        context.logger.info(.main, "handing over") { $0.field("pid", Int(successor.pid)) }
        services.handOver(to: successor.pid, status: status)
        metrics.release()
        observers.close()
        successor.takeOver()
        control.handedOver(to: successor.pid)
        updater?.send(.handedOver)
        isSuccessorOnTrial = updater?.isGuarding == true
        if isReloadWanted { successor.signal(SIGHUP) }
        overlap = CallbackTimer(context.loop) { [unowned self] in self.drain(self.config.drainTimeout, replacedBy: successor) }
        overlap?.schedule(after: ListenerSet.overlap)
    }

    // MARK: Updates

    var connectSettings: AgentConfig.Connect { config.connect }

    func handOver(toStored program: (digest: String, path: String)?) {
        guard machine.isRunning, program == nil || fleet.control?.isBusy != true else {
            updater?.send(.handoverFailed("the agent is busy with a reload, an upgrade or another order; try again"))
            return
        }
        storedStart = program.flatMap { start?.ofStored($0.digest, at: $0.path) }
        send(.upgrade)
    }

    func signalSuccessor(_ number: Int32) { successors.last?.signal(number) }

    func releasePredecessor() { listeners.succession.tellPredecessors(.trialOver) }

    // MARK: The end

    /// Takes nothing new; what runs may go on for `time`, or, when that is zero, for as long as it takes.
    private func drain(_ time: Duration, replacedBy successor: Successor? = nil) {
        context.logger.info(.main, "draining") {
            if time > .zero { $0.field("grace_period", time) }
        }
        screen?.draining()
        statusTimer?.cancel()
        overlap?.cancel()
        if time > .zero {
            drainDeadline = context.loop.now + time
            limit?.schedule(at: drainDeadline)
        }
        if let successor { listeners.succession.successor = successor }
        listeners.stop(isReplaced: successor != nil)
    }

    private func end(_ code: Int32, cutting: Bool) {
        if cutting {
            context.logger.warn(.main, "closing the remaining connections")
            listeners.abandon()
            if code == 0 { for earlier in listeners.succession.predecessors { earlier.cut() } }
        }
        metrics.close()
        observers.close()
        guard let updater else { return stop(code, cutting: cutting) }
        updater.afterTrial { [unowned self] in self.stop(code, cutting: cutting) }
    }

    private func stop(_ code: Int32, cutting: Bool) {
        context.logger.info(.main, "stopped")
        // What was sent last is given time to arrive, but no more than the grace period has left.
        let left = drainDeadline == .never ? Duration.seconds(2) : drainDeadline - context.loop.now
        guard !cutting else { return context.end(code, lingerMax: .milliseconds(100)) }
        context.end(code, lingerMax: max(.milliseconds(100), min(.seconds(2), left)), deliveryDeadline: drainDeadline)
    }
}
