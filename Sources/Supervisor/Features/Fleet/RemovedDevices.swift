// Tells the node which endpoints have lost their device for good, so that their alarms can end.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoJSON
import PikoOwners
import PikoReactor
import PikoRecords

final class RemovedDevices {
    private let parts: NodeParts
    private let inventory: InventoryStore
    /// Many revocations share one search.
    private lazy var search: CallbackTimer = CallbackTimer(parts.loop) { [unowned self] in reportRevoked() }

    init(_ parts: NodeParts, _ inventory: InventoryStore) {
        self.parts = parts
        self.inventory = inventory
        inventory.entryRemoved = { [unowned self] in report($0, $1) }
    }

    func recordsChanged(_ keys: [RecordKey]) {
        guard !search.isScheduled, keys.contains(where: { OwnerRecords.kinds.contains($0.kind) }) else { return }
        search.schedule(after: .seconds(2))
    }

    func stop() { search.cancel() }

    private func reportRevoked() {
        for page in 0..<InventoryPages.count {
            for (key, entry) in inventory.entries(onPage: page) where inventory.owners.isRevoked(key, entry) { report(key, entry) }
        }
    }

    private func report(_ key: String, _ entry: InventoryPage.Entry) {
        guard let facts = JSONValue(document: entry.facts) else { return }
        let tenant = facts.text("tenant")
        for name in facts["endpoints"]?.allStrings ?? [] {
            // `seen` is too early after a node's crash. An endpoint that bears the device's name has had no other agent.
            let isOwn = entry.isEnrolled && name.hasPrefix(NameSearch.ownName(key))
            parts.deviceRemoved(tenant.isEmpty ? name : "\(tenant)/\(name)", isOwn ? StateFolder.now : entry.seen)
        }
    }
}
