// `piko fleet apply`: gives a file to devices in steps, and stops at the first step in which one fails. Each device runs its own trial, so
// an interrupted rollout leaves none in between.

internal import Glibc
internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoDocuments
internal import PikoFleet
internal import PikoHelpers
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry

/// Gives one order to devices and waits for their results.
struct OrderDelivery {
    typealias Outcome = (isDone: Bool, detail: String)

    let client: FleetClient
    let action: FleetOrder.Action
    /// How long a device may need for the order.
    let time: Duration

    /// An order is lost if its device reconnects meanwhile.
    private static let repeatAfter = Duration.seconds(3)

    /// Returns each device's outcome. `progress` gets the number of devices that have finished.
    func run(_ devices: [DeviceView], progress: (Int) -> Void = { _ in }) throws(CommandFailure) -> [String: Outcome] {
        let id = String(Random.number(), radix: 16)
        var order = FleetOrder(action)
        order.id = id
        var (outcomes, waiting, unaware) = ([String: Outcome](), Set(devices.map(\.key)), devices)
        var (deadline, nextSend, isFirst) = (Instant.never, SystemClock.now, true)
        while !waiting.isEmpty, SystemClock.now < deadline {
            if SystemClock.now >= nextSend {
                if !isFirst, !unaware.isEmpty {
                    // They may be at other nodes by now.
                    let known = (try? client.devices(onPages: Set(unaware.map { InventoryPages.page(of: $0.key) }))) ?? [:]
                    unaware = unaware.map { known[$0.key] ?? $0 }
                }
                for (node, group) in Dictionary(grouping: unaware, by: \.node) {
                    do throws(CommandFailure) {
                        _ = try client.give(order, for: group.map(\.key), at: node)
                    } catch {
                        if isFirst { throw error }
                    }
                }
                if isFirst { deadline = SystemClock.now + time + .seconds(20) }
                (nextSend, isFirst) = (SystemClock.now + Self.repeatAfter, false)
            }
            usleep(waiting.count > 100 ? 1_000_000 : 200_000)
            let (results, before) = (client.results(of: id), outcomes.count)
            unaware.removeAll { results[$0.key] != nil }
            for (key, result) in results where result.text("state") != "running" && waiting.remove(key) != nil {
                outcomes[key] = (result.text("state") == "done", result.text("detail"))
            }
            if outcomes.count > before { progress(outcomes.count) }
        }
        for key in waiting { outcomes[key] = (false, "the device did not answer in time") }
        return outcomes
    }
}

/// One run of `piko fleet apply`.
struct Rollout {
    private let config: FleetToolConfig
    private let client: FleetClient
    private let digest: String
    private let delivery: OrderDelivery
    /// What became of each device so far.
    private var results: [String: (result: String, detail: String)] = [:]

    init(file: String, _ config: FleetToolConfig) throws(CommandFailure) {
        guard config.isForAll || !config.labels.isEmpty || !config.devices.isEmpty else {
            throw CommandFailure("no devices are selected; use --label, --device or --all")
        }
        let bytes: [UInt8]
        do throws(ConfigError) {
            bytes = SavedText.utf8(try FileArgument.read(file, bytesMax: ConfigFile.bytesMax).bytes)
        } catch {
            throw CommandFailure(error.message)
        }
        do {
            _ = try PushedListeners(text: String(decoding: bytes, as: UTF8.self), name: file)
        } catch {
            throw CommandFailure("\(error)")
        }
        let text = String(decoding: bytes, as: UTF8.self)
        guard JSONValue.string(text).documentBytes.count <= PushedListeners.bytesMax else {
            throw CommandFailure("\(file): is too large; the limit is about \(PushedListeners.bytesMax / 1_024) KB")
        }
        self.config = config
        client = FleetClient(config)
        digest = ListenerDigest.of(Array(text.utf8))
        let action = FleetOrder.Action.apply(file: text, digest: digest, trialSeconds: config.trial.components.seconds)
        delivery = OrderDelivery(client: client, action: action, time: config.trial)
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
            guard try roll(ready), config.waits, count("offline") > 0, count("not started") == 0 else { break }
            if !isWaiting { Output.complain("waiting for \(count("offline")) offline devices\n") }
            isWaiting = true
            sleep(pause)
        }
        let kinds = ["applied", "unchanged", "offline", "not allowed", "failed", "not started"].filter { count($0) > 0 }
        Output.complain("config \(digest): " + kinds.map { "\(count($0)) \($0)" }.joined(separator: ", ") + "\n")
        let rows = results.sorted { $0.key < $1.key }.map { key, value in
            JSONValue(fields: ["device": .string(key), "result": .string(value.result), "detail": .string(value.detail)])
        }
        return (rows, count("failed") + count("not allowed") == 0 && client.missing.isEmpty)
    }

    private func count(_ result: String) -> Int { results.values.count { $0.result == result } }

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

    /// Sorts the selected devices, and returns those that need the file and can take it.
    private mutating func survey() throws(CommandFailure) -> [DeviceView] {
        let selected = try selectedDevices()
        if let name = config.devices.first(where: { name in !selected.contains { $0.isCalled(name) } }) {
            throw CommandFailure("no enrolled device matches \"\(name)\"; see piko fleet list")
        }
        // Any tenant's device can give itself any label.
        if !config.labels.isEmpty, Set(selected.map { $0.tenant }).count > 1 {
            throw CommandFailure("devices of several tenants have these labels; add --tenant-id or --without-tenant")
        }
        // A device that was forgotten meanwhile is not waited for.
        results = results.filter { $0.value.result != "offline" }
        var ready: [DeviceView] = []
        for device in selected.sorted(by: { $0.key < $1.key }) where results[device.key] == nil {
            if device.config == digest {
                results[device.key] = ("unchanged", "")
            } else if !device.takesOrders {
                results[device.key] = ("offline", "")
            } else if device.allows?.contains("listeners") != true {
                results[device.key] = ("not allowed", "the device's control.allow does not include listeners")
            } else {
                results[device.key] = ("not started", "")
                ready.append(device)
            }
        }
        return ready
    }

    /// Returns false if a step failed.
    private mutating func roll(_ ready: [DeviceView]) throws(CommandFailure) -> Bool {
        let steps = config.steps.isEmpty ? ["5%", "100%"] : config.steps
        // Devices that have the file count towards each step, so that running the command again changes nothing more.
        let had = count("unchanged") + count("applied")
        var done = 0
        for (index, step) in steps.enumerated() {
            let end = (FleetToolConfig.size(ofStep: step, total: had + ready.count) ?? 0) - had
            guard end > done else { continue }
            let (devices, title) = (Array(ready[done..<end]), "step \(index + 1) of \(steps.count)")
            Output.complain("\(title): \(devices.count) devices\n")
            let outcomes = try delivery.run(devices) { Output.complain("\(title): \($0) of \(devices.count) finished\n") }
            for (key, outcome) in outcomes { results[key] = (outcome.isDone ? "applied" : "failed", outcome.detail) }
            if count("failed") > 0 {
                Output.complain("\(title) failed; the rollout stops here\n")
                return false
            }
            done = end
        }
        return true
    }
}
