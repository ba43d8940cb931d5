// Finds devices that run more than once, at one node or at several. Does no I/O.
//
// Each agent process has a random instance ID. A node watches a device for a moment after it connects, and meanwhile publishes the
// instance in a gossip note. A node that has another instance starts to watch too. Both keep their notes until the conflict ends.
//
// After a power cut, a device's dead session lives beside its new one. So an instance counts only after it has outlived a ping.

import PikoBase
import PikoGossip

/// Devices are named TENANT/NAME or NAME.
struct DuplicateDetector {
    enum Action: Equatable {
        case publish(DeviceNote, isPresent: Bool)
        /// Ping the device's tunnels at this node.
        case ping(String)
        case report(String)
    }

    private struct Watch {
        /// Without a conflict, the watch ends then.
        var end: Instant
        /// When each instance joined the conflict.
        var instances: [UInt64: Instant] = [:]
        var pingedAt = Instant(nanoseconds: 0)
        var note: DeviceNote?
        var reportedAt: Instant?
    }

    static let watchTime = Duration.seconds(10)
    /// Most overlaps, such as an agent's upgrade, end before this.
    static let pingDelay = Duration.seconds(5)
    /// A session ends 10 s after an unanswered ping. The rest is for gossip.
    static let reportDelay = Duration.seconds(30)
    /// Further devices wait for their turn.
    static let watchesMax = 2_048
    static let startsPerTickMax = 50

    private var watches: [String: Watch] = [:]
    private var suspects: Set<String> = []
    private var waiting: Set<String> = []
    /// The notes of each other node.
    private var remote: [String: Set<DeviceNote>] = [:]

    init() {}

    var isIdle: Bool { watches.isEmpty && suspects.isEmpty && waiting.isEmpty && remote.isEmpty }

    var duplicates: [(device: String, since: Instant)] { watches.compactMap { device, watch in watch.reportedAt.map { (device, $0) } } }

    /// Queues a device. Suspects go first.
    mutating func check(_ device: String, isSuspect: Bool) {
        if isSuspect { suspects.insert(device) } else { waiting.insert(device) }
    }

    /// The device has no tunnel here any more.
    mutating func cancel(_ device: String) {
        suspects.remove(device)
        waiting.remove(device)
    }

    mutating func heard(_ note: DeviceNote, from node: String, isPresent: Bool) {
        if isPresent { remote[node, default: []].insert(note) } else { remote[node]?.remove(note) }
        if remote[node]?.isEmpty == true { forget(node: node) }
    }

    mutating func forget(node: String) { remote[node] = nil }

    /// Call it every second. `peers` are the reachable nodes, and `local` gives a device's instances at this node.
    mutating func tick(now: Instant, peers: [String], local: (String) -> Set<UInt64>) -> [Action] {
        var others: [String: Set<UInt64>] = [:]
        for peer in peers { for note in remote[peer] ?? [] { others[note.device, default: []].insert(note.instance) } }
        // The other node's note is short-lived, so the answer can't wait in a queue.
        for (device, instances) in others where watches[device] == nil && watches.count < Self.watchesMax {
            let own = local(device)
            if !own.isEmpty, own != instances { watches[device] = Watch(end: now + Self.watchTime) }
        }
        for _ in 0..<Self.startsPerTickMax where watches.count < Self.watchesMax {
            guard let device = suspects.popFirst() ?? waiting.popFirst() else { break }
            watches[device, default: Watch(end: now)].end = now + Self.watchTime
        }
        var actions: [Action] = []
        for (device, var watch) in watches {
            let own = local(device)
            let all = own.isEmpty ? [] : own.union(others[device] ?? [])
            actions += Self.follow(&watch, of: device, conflict: all.count > 1 ? all : [], now: now)
            let isOver = own.isEmpty || now >= watch.end
            let note = isOver || peers.isEmpty ? nil : own.min().flatMap { DeviceNote(device: device, instance: $0) }
            if note != watch.note {
                if let old = watch.note { actions.append(.publish(old, isPresent: false)) }
                if let note { actions.append(.publish(note, isPresent: true)) }
                watch.note = note
            }
            watches[device] = isOver ? nil : watch
        }
        return actions
    }

    private static func follow(_ watch: inout Watch, of device: String, conflict: Set<UInt64>, now: Instant) -> [Action] {
        var actions: [Action] = []
        watch.instances = Dictionary(uniqueKeysWithValues: conflict.map { ($0, watch.instances[$0] ?? now) })
        if !conflict.isEmpty { watch.end = now + watchTime }
        if watch.instances.values.contains(where: { $0 + pingDelay > watch.pingedAt && $0 + pingDelay <= now }) {
            watch.pingedAt = now
            actions.append(.ping(device))
        }
        if watch.instances.values.count(where: { now - $0 >= reportDelay }) < 2 {
            watch.reportedAt = nil
        } else if watch.reportedAt == nil {
            watch.reportedAt = now
            actions.append(.report(device))
        }
        return actions
    }
}
