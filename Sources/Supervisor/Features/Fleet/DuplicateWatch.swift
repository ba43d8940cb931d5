// Drives the `DuplicateDetector` with the inventory, gossip and a clock, and tells the operator what it finds.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoGossip
import PikoReactor
import PikoTelemetry
import PikoText

/// Reports devices that share a key.
final class DuplicateWatch {
    private let parts: NodeParts
    private let inventory: InventoryStore
    private let registry: Registry
    private let counters: Counters
    private let cluster: () -> Cluster?
    private var detector = DuplicateDetector()
    private var peers: [String] = []
    private lazy var timer = CallbackTimer(parts.loop) { [unowned self] in tick() }

    private static let problemsMax = 20
    private static let hint = "empty the agent's state_dir on one of them, and in the image"

    init(
        _ parts: NodeParts, _ inventory: InventoryStore, registry: Registry, counters: Counters,
        cluster: @escaping () -> Cluster?
    ) {
        self.parts = parts
        self.inventory = inventory
        self.registry = registry
        self.counters = counters
        self.cluster = cluster
        inventory.instancesChanged = { [unowned self] in check($0) }
    }

    func start() { tickSoon() }

    /// The next program checks every device again.
    func stop() {
        timer.cancel()
        for case .device(let note) in cluster()?.ownNotes ?? [] { cluster()?.publish(.device(note), isPresent: false) }
    }

    func clusterChanged(_ event: ClusterEvent) {
        switch event {
        case .note(.device(let note), let node, let isPresent): detector.heard(note, from: node, isPresent: isPresent)
        case .note: return
        case .nodeGone(let node): detector.forget(node: node)
        case .membersChanged: break
        }
        tickSoon()
    }

    var problems: [Problem] {
        detector.duplicates.sorted { $0.device < $1.device }.prefix(Self.problemsMax).map { device, since in
            let (now, age) = (StateFolder.now, UInt64(clamping: (parts.loop.now - since).components.seconds))
            let text = "several running devices share the key of \(device), so requests and orders may reach the wrong one; \(Self.hint)"
            return Problem(.duplicateDevice, .warning, since: now - min(now, age), text)
        }
    }

    private func check(_ device: String) {
        guard let entry = inventory[device], !entry.instances.isEmpty else { return detector.cancel(device) }
        guard entry.instances.count > 1 || !peers.isEmpty else { return }
        detector.check(device, isSuspect: entry.instances.count > 1 || registry.routes.remote.listeners(of: device) > 0)
        tickSoon()
    }

    private func tickSoon() { if inventory.isRunning, !timer.isScheduled { timer.schedule(after: .seconds(1)) } }

    private func tick() {
        let former = exchange(&peers, with: cluster()?.activeNodes ?? [])
        // A node that was out of reach has missed the notes.
        if !Set(peers).isSubset(of: former) { for device in inventory.runningDevices { detector.check(device, isSuspect: false) } }
        let actions = detector.tick(now: parts.loop.now, peers: peers) { device in
            Set((inventory[device]?.instances ?? [:]).keys.map { FNV.hash64($0.utf8) })
        }
        for action in actions { perform(action) }
        if !detector.isIdle { tickSoon() }
    }

    private func perform(_ action: DuplicateDetector.Action) {
        switch action {
        case .publish(let note, let isPresent): cluster()?.publish(.device(note), isPresent: isPresent)
        case .ping(let device):
            for place in (inventory[device]?.tunnels ?? [:]).keys {
                guard let link = registry.processes[place.worker]?.link, !link.isBacklogged else { continue }
                FeatureUpdate.pingDevice(tunnel: place.tunnel).send(to: [link])
            }
        case .report(let device):
            counters.count(fleet: .duplicates)
            parts.log.warn(.server, "two running devices have one identity") {
                $0.field("device", device)
                $0.field("hint", Self.hint)
            }
        }
    }
}
