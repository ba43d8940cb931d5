// Keeps enrolled devices in the list when their node is lost.
//
// A record has a device's facts and names the node that lists it. While that node is gone, the first live node lists the device instead.

import PikoBase
import PikoFeatureSeam
import PikoFleet
import PikoJSON
import PikoReactor
import PikoRecords
import PikoTelemetry

/// A reconnect writes nothing. Only a new device or a change of its lasting facts does.
final class DeviceRecords {
    private let parts: NodeParts
    private let inventory: InventoryStore
    private var unshared: UInt64 = 0
    /// Keys whose entry and record have to be compared.
    private var pending: Set<String> = []
    /// The same, oldest first. Taking keys in the set's own order would crowd the rest into one end of its table, and stall the loop.
    private var queue: ArraySlice<String> = []
    /// Those of them that a device's own report has changed.
    private var reported: Set<String> = []
    private var forgotten: Set<String> = []
    private var live: Set<String>?
    /// Counting them reads every device's record, so one count serves many batches.
    private var shares: DeviceShares?
    private var nextCount = Instant(nanoseconds: 0)
    private lazy var timer = CallbackTimer(parts.loop) { [unowned self] in work() }

    private static let kind = RecordKind("device")
    private static let lastingFacts = ["host", "version", "labels", "endpoints", "config", "jti", "unsaved", "update", DeviceOwners.fact]
    private static let delay = Duration.seconds(1)
    private static let countInterval = Duration.seconds(2)
    private static let batchMax = 256
    private static let batchPause = Duration.milliseconds(100)

    init(_ parts: NodeParts, _ inventory: InventoryStore) {
        self.parts = parts
        self.inventory = inventory
        inventory.deviceReported = { [unowned self] key in
            if isShared { reported.insert(key) }
            check([key])
        }
        inventory.deviceForgotten = { [unowned self] key in
            guard store.value(RecordKey(Self.kind, key)) != nil else { return }
            forgotten.insert(key)
            timer.schedule(after: .zero)
        }
    }

    private var store: RecordStore { parts.records }
    private var isShared: Bool { !store.members.isEmpty && (!store.roster.others.isEmpty || store.map.count(of: Self.kind) > 0) }

    /// Devices leave most of the room to users and certificates.
    private var free: DeviceShares.Room {
        let map = store.map
        return DeviceShares.Room(count: map.limits.recordsMax / 4 - map.count(of: Self.kind), bytes: map.limits.bytesMax / 2 - map.bytes)
    }

    private func take(_ growth: DeviceShares.Room, for key: String) -> Bool {
        if shares == nil {
            let map = store.map
            nextCount = parts.loop.now + Self.countInterval
            let stored = map.records(of: Self.kind).compactMap { record in record.value.map { (key: record.key.name, bytes: $0.count) } }
            shares = DeviceShares(free: free, stored: stored)
        }
        return shares?.take(growth, for: key) == true
    }

    func membersChanged() {
        guard isShared, store.progress != .catchingUp else { return }
        let before = exchange(&live, with: Set(store.roster.live.map(\.id)))
        if before == nil { for page in 0..<InventoryPages.count { check(inventory.entries(onPage: page).filter(\.value.isEnrolled).keys) } }
        let hasLostNode = before?.isSubset(of: live ?? []) != true
        if hasLostNode { check(store.records(of: Self.kind).map(\.key.name)) }
    }

    func recordsChanged(_ keys: [RecordKey]) {
        if live == nil { membersChanged() }
        check(keys.filter { $0.kind == Self.kind }.map(\.name))
    }

    func stop() {
        if !forgotten.isEmpty || !pending.isEmpty { work() }
        timer.cancel()
    }

    func render(into metrics: inout MetricsWriter) {
        metrics.counter(
            "piko_records_devices_skipped_total", "Changes of devices that stayed at one node because the records were full.", unshared)
    }

    private func check(_ keys: some Collection<String>) {
        guard isShared, !keys.isEmpty else { return }
        for key in keys where pending.insert(key).inserted { queue.append(key) }
        if !timer.isScheduled { timer.schedule(after: Self.delay) }
    }

    private func work() {
        let deletions = exchange(&forgotten, with: []).map { RecordChange.delete(RecordKey(Self.kind, $0)) }
        if !deletions.isEmpty { store.write(deletions, isBestEffort: true) }
        let keys = live == nil ? [] : Array(queue.prefix(Self.batchMax))
        queue = keys.count == queue.count ? [] : queue.dropFirst(keys.count)
        pending.subtract(keys)
        if parts.loop.now >= nextCount { shares = nil }
        let room = free
        shares?.free = room
        let changes = keys.compactMap(compare)
        if !changes.isEmpty { store.write(changes, isBestEffort: true) }
        if !pending.isEmpty { timer.schedule(after: live == nil ? Self.delay : Self.batchPause) }
    }

    private func compare(_ key: String) -> RecordChange? {
        let record = store[RecordKey(Self.kind, key)]
        let stored = record?.value.flatMap(JSONValue.init(document:))
        let wasReported = reported.remove(key) != nil
        if inventory[key] == nil, let record, inventory.owners.hasEnded(stored?["facts"]) == true { return .delete(record.key) }
        guard let entry = inventory[key] else {
            if let stored, isOurs(stored.text("node")) {
                inventory.adopt(key, stored["facts"] ?? .null, seen: UInt64(stored.number("seen")))
            }
            return nil
        }
        guard entry.isEnrolled, stored == nil || wasReported else { return nil }
        // Another node was told to forget it.
        if record != nil, stored == nil, !wasReported, inventory.forget(key) { return nil }
        guard let facts = JSONValue(document: entry.facts) else { return nil }
        let update = facts["update"].flatMap { UpdateReport(json: $0).state }
        // Its steps don't last.
        if stored != nil, update == .downloading || update == .onTrial { return nil }
        if let known = stored?["facts"], Self.lastingFacts.allSatisfy({ known[$0] == facts[$0] }) { return nil }
        let kept = JSONValue.object(facts.allMembers.filter { $0.name != "order" })
        let value = JSONValue(fields: ["node": .string(store.nodeID), "seen": .count(entry.seen), "facts": kept]).documentBytes
        guard take(DeviceShares.Room(count: stored == nil ? 1 : 0, bytes: value.count - (record?.value?.count ?? 0)), for: key) else {
            unshared += 1
            return nil
        }
        return .set(RecordKey(Self.kind, key), value)
    }

    /// Whether this node has to list that node's devices.
    private func isOurs(_ node: String) -> Bool {
        node == store.nodeID || live?.contains(node) == false && store.roster.isFirst(store.nodeID)
    }
}
