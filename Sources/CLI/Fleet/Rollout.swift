// `piko fleet apply` and `update`: give an order to devices in steps, and stop at the first step in which one fails. Each device runs its
// own trial, so an interrupted rollout leaves none in between.

internal import Glibc
internal import PikoBase
internal import PikoConfig
internal import PikoDocuments
internal import PikoFleet
internal import PikoHelpers
internal import PikoJSON
internal import PikoReactor

/// One run of such a command.
struct Rollout {
    /// In the summary's order.
    private enum Result: String, CaseIterable {
        case done, unchanged, offline
        case notAllowed = "not allowed"
        case failed
        case notStarted = "not started"
    }

    private let config: FleetToolConfig
    private let client: FleetClient
    private let goal: RolloutGoal
    /// What became of each device so far.
    private var results: [String: (result: Result, detail: String)] = [:]
    private var aliases: [String: String] = [:]
    /// How many of the unchanged devices no step counts.
    private var exemptCount = 0
    /// They get the order after the last step, so that a silent one delays no device that needs it.
    private var presumed: [DeviceView] = []

    init(_ goal: RolloutGoal, _ config: FleetToolConfig) throws(CommandFailure) {
        guard config.isForAll || !config.labels.isEmpty || !config.devices.isEmpty else {
            throw CommandFailure("no devices are selected; use --label, --device or --all")
        }
        self.config = config
        self.goal = goal
        client = FleetClient(config)
    }

    /// Returns a row for each device, and whether all went well.
    mutating func start() throws(CommandFailure) -> (rows: [JSONValue], isGood: Bool) {
        var isWaiting = false
        while true {
            let started = SystemClock.now
            let ready = try survey()
            // The larger the inventory, the less often it is read.
            let pause = UInt32(2 + min(20 * ((SystemClock.now - started) / .seconds(1)), 60))
            if results.isEmpty { throw CommandFailure("no enrolled device matches; see piko fleet list") }
            // Devices that return later follow the same steps, because those that went before may have been none.
            guard try roll(ready) else { break }
            try confirmPresumed()
            guard config.waits, count(.offline) > 0, count(.notStarted) == 0 else { break }
            if !isWaiting { Output.complain("waiting for \(Self.phrase(count(.offline), "offline device"))\n") }
            isWaiting = true
            sleep(pause)
        }
        let counts = Result.allCases.filter { count($0) > 0 }.map { "\(count($0)) \(word(for: $0))" }
        Output.complain("\(goal.title): \(counts.joined(separator: ", "))\n")
        let missed = count(.failed) + count(.notAllowed) + (goal.needsOfflineDevices ? count(.offline) : 0)
        return (rows, missed == 0 && client.missing.isEmpty)
    }

    private var rows: [JSONValue] {
        results.sorted { $0.key < $1.key }.map { key, value in
            JSONValue(fields: [
                "device": .string(key),
                "result": .string(word(for: value.result)),
                "detail": .string(value.detail),
                "alias": aliases.isEmpty ? nil : aliases[key].json,
            ])
        }
    }

    private func word(for result: Result) -> String { result == .done ? goal.doneWord : result.rawValue }

    private static func phrase(_ count: Int, _ noun: String) -> String { count == 1 ? "1 \(noun)" : "\(count) \(noun)s" }

    private func count(_ result: Result) -> Int { results.values.count { $0.result == result } }

    /// For a moment after an upgrade, a node has yet to hear from its devices. They must not be skipped as offline.
    private func selectedDevices() throws(CommandFailure) -> [DeviceView] {
        func read() throws(CommandFailure) -> [DeviceView] {
            try client.devices().values.filter { $0.isEnrolled && $0.matches(config, now: 0) }
        }
        let devices = try read()
        let isSettled = Dictionary(grouping: devices, by: \.node).values.allSatisfy { group in
            group.contains(where: \.takesOrders) && !group.contains { $0.isOnline && !$0.takesOrders }
        }
        if isSettled || !results.isEmpty { return devices }
        sleep(1)
        return try read()
    }

    /// Sorts the selected devices, and returns those that need the order and can take it.
    private mutating func survey() throws(CommandFailure) -> [DeviceView] {
        let selected = try selectedDevices()
        for name in config.devices {
            let named = selected.filter { $0.isCalled(name) }
            if named.isEmpty { throw CommandFailure("no enrolled device matches \"\(name)\"; see piko fleet list") }
            if Set(named.map(\.name)).count > 1 { throw CommandFailure(DeviceView.ambiguity(of: name, among: named)) }
        }
        // Any tenant's device can give itself any label.
        if !config.labels.isEmpty, Set(selected.map { $0.tenant }).count > 1 {
            throw CommandFailure("devices of several tenants have these labels; add --tenant-id or --without-tenant")
        }
        // A device that was forgotten meanwhile is not waited for.
        results = results.filter { $0.value.result != .offline }
        var ready: [DeviceView] = []
        for device in selected.sorted(by: { $0.key < $1.key }) where results[device.key] == nil {
            // A revoked device never returns, so no repeat could finish the job.
            if goal.needsOfflineDevices, device.state == .revoked, config.devices.isEmpty { continue }
            aliases[device.key] = device.alias
            let standing = goal.standing(of: device)
            if standing == .exempt { exemptCount += 1 }
            if standing == .presumed { presumed.append(device) }
            if standing != .missing {
                results[device.key] = (.unchanged, "")
            } else if !device.takesOrders {
                results[device.key] = (.offline, "")
            } else if let obstacle = goal.obstacle(at: device) {
                results[device.key] = (.notAllowed, obstacle)
            } else {
                results[device.key] = (.notStarted, "")
                ready.append(device)
            }
        }
        // One broken device must not stop every repeat in the same early step.
        return ready.filter { !$0.hasFailedLastOrder } + ready.filter(\.hasFailedLastOrder)
    }

    /// Those that carry out the order are unchanged.
    private mutating func confirmPresumed() throws(CommandFailure) {
        let devices = exchange(&presumed, with: [])
        if devices.isEmpty { return }
        _ = try deliver(to: devices, title: "without an update")
        for device in devices where results[device.key]?.result == .done { results[device.key] = (.unchanged, "") }
    }

    /// Returns false if a step failed.
    private mutating func roll(_ ready: [DeviceView]) throws(CommandFailure) -> Bool {
        let steps = config.steps.isEmpty ? ["5%", "100%"] : config.steps
        // Devices that have reached the goal count towards each step, so that running the command again changes nothing more.
        var reached = count(.unchanged) - exemptCount + count(.done)
        let total = reached + ready.count
        var rest = ready[...]
        for (index, step) in steps.enumerated() {
            let title = "step \(index + 1) of \(steps.count)"
            let size = FleetToolConfig.size(ofStep: step, total: total) ?? 0
            // A device that refuses has tried nothing, so the next one takes its place.
            while reached < size, !rest.isEmpty {
                let devices = Array(rest.prefix(size - reached))
                rest = rest.dropFirst(devices.count)
                let outcomes = try deliver(to: devices, title: title)
                if outcomes.contains(.failed) {
                    Output.complain("\(title) failed; the rollout stops here\n")
                    return false
                }
                reached += outcomes.count { $0 == .done }
            }
        }
        return true
    }

    private mutating func deliver(to devices: [DeviceView], title: String) throws(CommandFailure) -> [OrderProgress.Outcome.Kind] {
        Output.complain("\(title): \(Self.phrase(devices.count, "device"))\n")
        let outcomes = try OrderDelivery.run(goal.action(trial: config.trial), for: devices, through: client) {
            Output.complain("\(title): \($0) of \(devices.count) finished\n")
        }
        for (key, outcome) in outcomes {
            switch outcome.kind {
            case .done: results[key] = (.done, outcome.detail)
            case .refused: results[key] = (.notAllowed, outcome.detail)
            case .failed: results[key] = (.failed, outcome.detail)
            }
        }
        return outcomes.values.map(\.kind)
    }
}
