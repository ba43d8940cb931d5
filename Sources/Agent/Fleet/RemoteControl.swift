// Orders from the server, within what the device's own file allows.
//
// Listeners from the server run beside the device's own and never replace them, so a bad order can't cut the device off. They are on trial:
//
//     check the file ──► connect to each service ──► serve ──► all connected and healthy in time ──► save
//                                                       └─► otherwise the previous listeners come back
//
// Only a file that passed is saved, so a restart during the trial also goes back.

internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoFleet
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTunnels

/// Carries out one order at a time.
final class RemoteControl {
    /// The state of the last order.
    private(set) var result: JSONValue?
    /// Called when the result has changed.
    var changed: () -> Void = {}
    /// Makes the agent serve `listeners(beside:)`. Returns false while it can't, as during an upgrade.
    var apply: () -> Bool = { false }
    var watches: () -> [ListenerWatch] = { [] }
    private(set) var updater: Updater?

    private let context: ProgramContext
    private let identity: DeviceIdentity
    private let startedAt: Instant
    private var own: AgentConfig
    private var proven: [ListenerConfig] = []
    /// Identifies the file that passed its trial. Empty if there is none.
    private var digest = ""
    private var onTrial: [ListenerConfig]?
    private var orderID = ""
    /// Whether listeners are on trial, or a diagnosis runs.
    private(set) var isBusy = false
    private var timer: CallbackTimer?

    private static let file = "listeners.yaml"
    private static let pollTime = Duration.milliseconds(250)

    init(_ context: ProgramContext, _ identity: DeviceIdentity, _ own: AgentConfig) {
        self.context = context
        self.identity = identity
        self.own = own
        startedAt = context.loop.now
        let path = identity.files.path(Self.file)
        guard FileStamp(of: path) != nil else { return }
        do {
            let bytes = try identity.files.read(Self.file, bytesMax: PushedListeners.bytesMax)
            proven = try PushedListeners(text: String(decoding: bytes, as: UTF8.self), name: path).listeners
            digest = ListenerDigest.of(bytes)
        } catch {
            context.logger.error(.main, "ignoring the saved listeners from the server; run piko fleet apply again") {
                $0.field("err", "\(error)")
            }
        }
    }

    /// The device's own listeners, then those from the server that this configuration allows.
    func listeners(beside config: AgentConfig) -> [ListenerConfig] {
        own = config
        let mine = config.listeners.map(named)
        guard config.device.allowed.contains("listeners") else { return mine }
        return mine + restricted(onTrial ?? proven).filter { pushed in !mine.contains { $0.endpointID == pushed.endpointID } }
    }

    /// The digest of the file that the device serves. Empty if its own configuration leaves some of those listeners out.
    var servedDigest: String {
        let mine = Set(own.listeners.map(\.endpointID))
        return own.device.allowed.contains("listeners") && !proven.contains { mine.contains($0.endpointID) } ? digest : ""
    }

    private func named(_ listener: ListenerConfig) -> ListenerConfig {
        guard listener.endpointID.hasPrefix(DeviceConfig.placeholder) else { return listener }
        var named = listener
        named.endpointID = identity.name + listener.endpointID.dropFirst(DeviceConfig.placeholder.count)
        return named
    }

    private func restricted(_ pushed: [ListenerConfig]) -> [ListenerConfig] {
        pushed.map { listener in
            var listener = named(listener)
            listener.address.allowed = AllowedAddresses(own)
            return listener
        }
    }

    // MARK: Orders

    /// The server repeats an order until the device reports it, so one that comes at a busy time can be dropped.
    func take(_ order: JSONValue) {
        guard let id = order["id"]?.string, id.utf8.count <= 64, !isBusy else { return }
        let action = FleetOrder(json: order)?.action
        switch (action, updater) {
        case (.update(let update, let trial), let updater?): pass(.update(id: id, update, trial: Self.trial(trial)), order, to: updater)
        case (.revert, let updater?): pass(.revert(id: id), order, to: updater)
        default: if id != orderID, updater?.isBusy != true { carryOut(action, order, id: id) }
        }
    }

    private static func trial(_ seconds: Int64) -> Duration { .seconds(min(max(seconds, 1), 600)) }

    private func log(_ order: JSONValue) {
        context.logger.info(.main, "order from the server") {
            $0.field("action", String(order.text("action").prefix(32)))
            $0.field("author", String(order.text("author").prefix(400)))
        }
    }

    private func carryOut(_ action: FleetOrder.Action?, _ order: JSONValue, id: String) {
        (orderID, isBusy) = (id, true)
        log(order)
        switch action {
        case .apply(let file, _, let trial): if start(needing: "listeners") { begin(file, trial: Self.trial(trial)) }
        case .diagnose: if start(needing: "diagnose") { diagnose() }
        case .update, .revert, .forget, nil: finish(failure: "this agent does not know the order; update it")
        }
    }

    /// Reports the order as running, or fails it if the device does not allow it.
    private func start(needing right: String) -> Bool {
        let isAllowed = own.device.allowed.contains(right)
        if isAllowed { report("running", "") } else { finish(failure: "the device's control.allow does not include \(right)") }
        return isAllowed
    }

    /// `isRefused`: the cause lies in this device, so a rollout can go on.
    private func report(_ state: String, _ detail: String, isRefused: Bool = false) {
        let text = String(decoding: detail.utf8.prefix(4_000), as: UTF8.self)
        result = JSONValue(fields: [
            "id": .string(orderID), "state": .string(state), "detail": .string(text), "refused": isRefused ? .bool(true) : nil,
        ])
        if state != "running" { isBusy = false }
        changed()
    }

    private func finish(failure: String, isRefused: Bool = false) {
        context.logger.warn(.main, "the order from the server failed") { $0.field("err", failure) }
        report("failed", failure, isRefused: isRefused)
    }

    /// Connects to each listener's service once. `done` gets what is wrong with each, or nil.
    private func probe(_ listeners: [ListenerConfig], done: @escaping ([String?]) -> Void) {
        var problems = [String?](repeating: nil, count: listeners.count)
        // UDP has no connection to try.
        var left = listeners.count { $0.protocol != .udp }
        if left == 0 { return done(problems) }
        for (index, listener) in listeners.enumerated() where listener.protocol != .udp {
            _ = Dialer(loop: context.loop, resolver: context.resolver, to: listener.address).dial(timeout: .seconds(5)) { result in
                switch result {
                case .success(let stream): stream.close()
                case .failure(let error): problems[index] = "\(listener.address.settingText): \(error)"
                }
                left -= 1
                if left == 0 { done(problems) }
            }
        }
    }

    /// What keeps a listener from serving, as far as its tunnel and health checks tell.
    private func problem(of endpoint: String) -> String? {
        guard let watch = watches().first(where: { $0.endpoint == endpoint }) else { return "the device no longer allows this listener" }
        if let service = watch.anyService, service.isUnreachable { return "the service is not healthy: \(service.unreachableReason)" }
        return watch.isConnected() ? nil : "not connected: \(watch.failure ?? "no answer from the server")"
    }

    // MARK: Apply

    private func begin(_ text: String, trial: Duration) {
        let pushed: [ListenerConfig]
        do throws(ConfigError) {
            guard text.utf8.count <= PushedListeners.bytesMax else { throw ConfigError("the file is too large") }
            pushed = try PushedListeners(text: text, name: "file").listeners
        } catch {
            return finish(failure: error.description)
        }
        let mine = Set(own.listeners.map { named($0).endpointID })
        if let clash = pushed.first(where: { mine.contains(named($0).endpointID) }) {
            return finish(failure: "\(clash.endpointID) is one of the device's own listeners, which the server can't change")
        }
        probe(restricted(pushed)) { [self] problems in
            if let problem = problems.compactMap({ $0 }).first { return finish(failure: problem) }
            onTrial = pushed
            guard apply() else {
                onTrial = nil
                return finish(failure: "the agent is reloading, upgrading or stopping; try again")
            }
            let deadline = context.loop.now + trial
            poll { [unowned self] in judge(pushed, text, deadline: deadline) }
        }
    }

    private func poll(_ body: @escaping () -> Void) {
        timer = CallbackTimer(context.loop, body)
        timer?.schedule(after: Self.pollTime)
    }

    private func judge(_ pushed: [ListenerConfig], _ text: String, deadline: Instant) {
        if let problem = pushed.compactMap({ one in problem(of: named(one).endpointID).map { "\(one.endpointID): \($0)" } }).first {
            return context.loop.now < deadline ? timer?.schedule(after: Self.pollTime) ?? () : goBack(problem)
        }
        let fresh = ListenerDigest.of(Array(text.utf8))
        do throws(SystemError) {
            if fresh != digest { try identity.write(text, to: Self.file) }
        } catch {
            return goBack("cannot save the listeners: \(error); check that state_dir is writable and has free space")
        }
        (proven, onTrial, digest) = (pushed, nil, fresh)
        context.logger.info(.main, "kept the listeners from the server") { $0.field("config", fresh) }
        report("done", "")
    }

    private func goBack(_ reason: String) {
        onTrial = nil
        guard apply() else { return poll { [unowned self] in goBack(reason) } }
        finish(failure: "\(reason); the previous listeners are back")
    }

    // MARK: Updates

    func attach(_ updater: Updater) {
        self.updater = updater
        updater.resultChanged = { [unowned self] in reportUpdate() }
        // The marker may tell of a trial that has failed.
        reportUpdate()
    }

    private func pass(_ event: UpdateMachine.Event, _ order: JSONValue, to updater: Updater) {
        if order.text("id") == updater.result?.id {
            // Another order's result has displaced this one's.
            if order.text("id") != orderID { reportUpdate() }
            return updater.send(event)
        }
        guard updater.takesOrders else { return }
        log(order)
        updater.send(event)
    }

    private func reportUpdate() {
        guard let update = updater?.result, !isBusy else { return }
        orderID = update.id
        switch update.state {
        case .running(let detail): report("running", detail)
        case .done: report("done", "")
        case .failed(let failure): finish(failure: failure.reason, isRefused: failure.isOwn)
        }
    }

    // MARK: Diagnose

    private func diagnose() {
        let all = Array(listeners(beside: own).prefix(64))
        probe(all) { [self] problems in
            let uptime = Duration.seconds((context.loop.now - startedAt).components.seconds)
            let clock = Timestamp.text(unixSeconds: SystemClock.unixNanoseconds / 1_000_000_000)
            var lines = ["ok: agent \(BuildInfo.version), running for \(uptime.settingText), clock \(clock)"]
            if !identity.unsaved.isEmpty { lines.append("failed: state_dir: the device's identity is not saved; check the disk") }
            for (listener, unreached) in zip(all, problems) {
                let problem = unreached ?? problem(of: listener.endpointID)
                let good = listener.protocol == .udp ? "connected" : "connected, and \(listener.address.settingText) accepts connections"
                lines.append("\(problem == nil ? "ok" : "failed"): \(listener.endpointID): \(problem ?? good)")
            }
            let failed = lines.filter { $0.hasPrefix("failed") }
            report(failed.isEmpty ? "done" : "failed", (failed + lines.filter { $0.hasPrefix("ok") }).joined(separator: "\n"))
        }
    }
}
