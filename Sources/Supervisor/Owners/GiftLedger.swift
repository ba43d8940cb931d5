// Ties each gift to its recipient, and finds the owners that would get another's. A node refuses such an owner, but only if it has the gift:
// that may be in another node's file, or be applied at the same time.

import PikoJSON
import PikoOwners
import PikoRecords
import PikoServerSettings

/// Applied gifts have records. The node remembers the others by itself, except for tenants, which `FormerTenants` follows.
final class GiftLedger: NodeFeature {
    /// The owners that nobody may visit.
    private(set) var heirs: Set<OwnerName> = []
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let table: OwnerTable
    private let tenants: TenantStore
    private let file: StateFile
    private var texts: [OwnerName: [String]] = [:]
    private(set) var gifts: Set<Gift> = []
    /// By `Gift.id`.
    private var applied: [String: Recipient] = [:]
    private var local: [String: Recipient] = [:]
    /// Who had each name when the ledger last looked.
    private var owners: [OwnerName: Recipient] = [:]
    private var isRunning = false

    init(_ parts: NodeParts, lifecycle: Lifecycle, table: OwnerTable, tenants: TenantStore) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.table = table
        self.tenants = tenants
        file = StateFile(.recipients, in: parts.state)
        file.contents = { [unowned self] in JSONValue.object(local.map { JSONMember($0.key, $0.value.json) }).documentBytes }
        file.merge = { [unowned self] bytes in
            guard case .object(let members)? = try? JSONValue.parse(bytes.span, bytesMax: bytes.count) else {
                return .incomplete("the list of the users for whom settings were meant can't be read")
            }
            for member in members { local[member.name] = Recipient(member.value) }
            return .merged
        }
    }

    private var config: ServerConfig { lifecycle.setup.config }

    func start() {
        isRunning = true
        read(parts.records.records(of: .recipient).map(\.key))
        configurationChanged()
    }

    func configurationChanged() {
        guard !config.server.domain.isEmpty else { return }
        if exchange(&texts, with: table.named.giftTexts) != texts { gifts = Gift.all(in: table.named) }
        file.refresh()
        update()
    }

    func recordsChanged(_ keys: [RecordKey]) {
        read(keys.filter { $0.kind == .recipient })
        if keys.contains(where: { [.recipient, .user, .tenant].contains($0.kind) }) { update() }
    }

    /// The records for an `apply` that has replaced the configuration with these gifts.
    func changes(since before: Set<Gift>) -> [RecordChange] {
        let added = gifts.subtracting(before).map { RecordChange.set($0.key, recipient(ofNew: $0).json.documentBytes) }
        return added + before.subtracting(gifts).filter { applied[$0.id] != nil }.map { .delete($0.key) }
    }

    private func read(_ keys: [RecordKey]) {
        for key in keys { applied[key.name] = parts.records.value(key).flatMap(JSONValue.init(document:)).map(Recipient.init) }
    }

    private func recipient(ofNew gift: Gift) -> Recipient {
        // The first user of a name may have its exemption.
        let reservesName = gift.owner.user != nil && table.named.gifts[gift.owner] != nil
        return owners[gift.owner] ?? (reservesName ? .noUser(since: StateFolder.now) : .anyone)
    }

    private func presentOwners() -> [OwnerName: Recipient] {
        var found: [OwnerName: Recipient] = [:]
        for name in texts.keys {
            if let user = name.user.flatMap({ table.book.users(named: $0).first }) {
                found[name] = .user(id: user.idText, created: user.created)
            } else if let tenant = name.tenant.flatMap(tenants.stored.config) {
                found[name] = .tenant(id: tenant.ownerID, keys: TenantSuccession.keys(of: tenant))
            }
        }
        for tenant in config.upstream.tenants.prefix(while: \.ownerID.isEmpty) where found[.tenant(tenant.id)] == nil {
            found[.tenant(tenant.id)] = .anyone
        }
        return found
    }

    private func update() {
        guard isRunning else { return }
        let before = exchange(&owners, with: gifts.isEmpty ? [:] : presentOwners())
        var remembered: [String: Recipient] = [:]
        var changes: [RecordChange] = []
        heirs = []
        for gift in gifts {
            var meant = applied[gift.id] ?? local[gift.id] ?? recipient(ofNew: gift)
            if let present = owners[gift.owner], present != meant {
                if meant.excludes(present) {
                    heirs.insert(gift.owner)
                } else {
                    meant = present
                    // Only after a change, so that nodes which disagree do not write in turn.
                    let hasChanged = before[gift.owner] != present
                    if hasChanged, applied[gift.id] != nil { changes.append(.set(gift.key, present.json.documentBytes)) }
                }
            }
            if gift.owner.user != nil { remembered[gift.id] = meant }
        }
        guard !lifecycle.isFrozen else { return }
        if exchange(&local, with: remembered) != remembered { file.save() }
        if !changes.isEmpty, parts.records.progress != .catchingUp { parts.records.write(changes, isBestEffort: true) }
    }
}
