// Ties each reference to its recipient, and finds the owners that would get another's. A node refuses such an owner, but only if it has the reference:
// that may be in another node's file, or be applied at the same time.

import PikoFeatureSeam
import PikoJSON
import PikoNodeState
import PikoOwners
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Applied references have records. The node remembers the others by itself.
final class ReferenceLedger: NodeFeature {
    /// The owners that nobody may visit.
    var closed: Set<OwnerName> { Set(inherited.map(\.owner)) }
    private var closedSince: [OwnerName: UInt64] = [:]
    private var inherited: Set<OwnerReference> = []
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let table: OwnerTable
    private let tenants: TenantStore
    private let shared: SharedSettings
    private let file: StateFile
    private var texts: [OwnerName: [String]] = [:]
    private(set) var references: Set<OwnerReference> = []
    /// By `OwnerReference.id`.
    private var applied: [String: Recipient] = [:]
    private var local: [String: Recipient] = [:]
    /// The references that an `apply` has removed, and when. A concurrent one may still have them in its list.
    private var removed: [String: (recipient: Recipient, time: UInt64)] = [:]
    /// `local` before its last change. A stored reference may have no record.
    private var lastRecipients: [String: Recipient] = [:]
    /// Who had each name when the ledger last looked.
    private var owners: [OwnerName: Recipient] = [:]
    private var isRunning = false
    /// Whether it has judged the references that the node started with.
    private var hasCaughtUp = false

    private static let removedMax = 1_024
    private static let problemsMax = 20
    private static let inheritanceAdvice =
        "proxy.routes, proxy.ports or rules has an entry that was meant for another owner of this name; remove that entry first"
    static let followedKinds: Set<RecordKind> = [.recipient, .user, .fleet, .listedRevocation, .tenant]

    init(_ parts: NodeParts, lifecycle: Lifecycle, table: OwnerTable, tenants: TenantStore, shared: SharedSettings) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.table = table
        self.tenants = tenants
        self.shared = shared
        file = StateFile(.recipients, in: parts.state)
        file.contents = { [unowned self] in JSONValue.object(local.map { JSONMember($0.key, $0.value.json) }).documentBytes }
        file.merge = { [unowned self] bytes in
            guard case .object(let members)? = try? JSONValue.parse(bytes.span, bytesMax: bytes.count) else {
                return .incomplete("the list of the owners for whom settings were meant can't be read")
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
        if exchange(&texts, with: table.named.referenceTexts) != texts { references = OwnerReference.all(in: table.named) }
        file.refresh()
        update()
    }

    func recordsChanged(_ keys: [RecordKey]) {
        read(keys.filter { $0.kind == .recipient })
        if keys.contains(where: { Self.followedKinds.contains($0.kind) }) { update() }
    }

    func recordsStateChanged() { update() }

    var problems: [Problem] {
        let names = closed.sorted().prefix(Self.problemsMax)
        closedSince = Dictionary(uniqueKeysWithValues: names.map { ($0, closedSince[$0] ?? StateFolder.now) })
        return names.map { owner in
            Problem(.configuration, .warning, since: closedSince[owner] ?? 0, "\(owner.phrase) gets no visitors: \(Self.inheritanceAdvice)")
        }
    }

    /// The records for an `apply` that has replaced a configuration with the references `before`.
    func changes(since before: Set<OwnerReference>) -> [RecordChange] {
        let added = references.subtracting(before).map { RecordChange.set($0.key, recipient(ofNew: $0).json.documentBytes) }
        let gone = before.subtracting(references).compactMap { reference -> RecordChange? in
            guard let meant = applied[reference.id] ?? lastRecipients[reference.id] else { return nil }
            return .set(reference.key, meant.json.updating(fields: ["removed": .count(StateFolder.now)]).documentBytes)
        }
        let written = Set((added + gone).map(\.key.name))
        let oldest = removed.filter { applied[$0.key] == nil && !written.contains($0.key) }.sorted { $0.value.time > $1.value.time }
        return added + gone + oldest.dropFirst(Self.removedMax).map { .delete(RecordKey(.recipient, $0.key)) }
    }

    /// The records that give a new user the settings that name it. They were meant for a user whose record is lost.
    func changes(reassigningTo user: User) -> [RecordChange] {
        let recipient = Recipient.user(id: user.idText, created: user.created)
        return references.filter { $0.owner == .user(user.name) }.map { .set($0.key, recipient.json.documentBytes) }
    }

    /// The records for a node whose own settings become the cluster's.
    var sharing: [RecordChange] { references.map { .set($0.key, recipient(of: $0).json.documentBytes) } }

    private func read(_ keys: [RecordKey]) {
        for key in keys {
            let json = parts.records.value(key).flatMap(JSONValue.init(document:))
            let isRemoved = json?["removed"] != nil
            applied[key.name] = isRemoved ? nil : json.map(Recipient.init)
            removed[key.name] = isRemoved ? json.map { (Recipient($0), UInt64(clamping: $0.number("removed"))) } : nil
        }
    }

    private func recipient(of reference: OwnerReference) -> Recipient {
        applied[reference.id] ?? local[reference.id] ?? recipient(ofNew: reference)
    }

    private func recipient(ofNew reference: OwnerReference) -> Recipient {
        if let present = owners[reference.owner] { return present }
        guard let tenant = reference.owner.tenant else {
            // The first user of a name may have its exemption.
            return table.named.references[reference.owner] == nil ? .anyone : .noUser(since: StateFolder.now)
        }
        // Some stored tombstones have only the name of the removed tenant.
        return !hasCaughtUp && tenants.stored.hasEnded(tenant) ? .tenant(id: "ended", keys: "") : .anyone
    }

    private func presentOwners() -> [OwnerName: Recipient] {
        if references.isEmpty { return [:] }
        var found: [OwnerName: Recipient] = [:]
        for name in texts.keys {
            guard let user = name.user.flatMap({ table.index.users(named: $0).first }), table.index.blocker(of: user) == nil else {
                continue
            }
            found[name] = .user(id: user.idText, created: user.created)
        }
        for tenant in texts.keys.compactMap(\.tenant).compactMap(tenants.stored.config) {
            found[.tenant(tenant.id)] = .tenant(id: parts.records.map.id(of: tenant), keys: tenant.keysDigest)
        }
        return found
    }

    private func update() {
        guard isRunning else { return }
        let present = presentOwners()
        let withdrawn = inherited.subtracting(references)
        for id in removed.keys { applied[id] = nil }
        for reference in stillShared(references.filter { removed[$0.id] != nil }) {
            applied[reference.id] = removed[reference.id]?.recipient
        }
        inherited = references.filter { reference in
            guard let meant = applied[reference.id] ?? local[reference.id] else { return false }
            if let owner = present[reference.owner] { return meant.excludes(owner) }
            guard case .user = meant, let word = reference.owner.user else { return false }
            return table.index.fleets.contains(word)
        }
        // Until it has caught up, the node may know only the earlier owners.
        guard parts.records.progress != .catchingUp, !lifecycle.isFrozen else { return }
        var changes = follow(present)
        // A setting that was shared may last have been in this node's own file, where no `apply` removes it.
        changes += withdrawn.subtracting(stillShared(withdrawn)).filter { applied[$0.id] != nil }.map { .delete($0.key) }
        hasCaughtUp = true
        if !changes.isEmpty { parts.records.write(changes, isBestEffort: true) }
    }

    /// Those that the shared settings have, whether or not this node's own file hides them.
    private func stillShared(_ candidates: Set<OwnerReference>) -> Set<OwnerReference> {
        guard !candidates.isEmpty, let values = shared.recorded?.bundle.values else { return [] }
        var unhidden = config
        unhidden.rules.endpoints = values.rules
        unhidden.proxy.routes = (values.texts["proxy.routes"] ?? []).compactMap { try? HostRoute(settingText: $0) }
        unhidden.proxy.ports = values.under("proxy.ports").texts.filter { $0.key.hasSuffix(".endpoint_id") }.compactMap { key, endpoints in
            let text = values.texts[key.dropLast("endpoint_id".count) + "bind_addr"]?.first
            guard let text, let address = try? PortRange(settingText: text) else { return nil }
            var port = TCPPortConfig()
            port.address = address
            port.endpointID = endpoints.first ?? ""
            return port
        }
        return candidates.intersection(OwnerReference.all(in: OperatorEndpoints(unhidden)))
    }

    /// Notes the recipients of new references, and the new keys and IDs of rightful owners. Returns the records for that.
    private func follow(_ present: [OwnerName: Recipient]) -> [RecordChange] {
        let before = exchange(&owners, with: present)
        var remembered: [String: Recipient] = [:]
        var changes: [RecordChange] = []
        for reference in references {
            let meant = recipient(of: reference)
            let next = present[reference.owner].flatMap { meant.excludes($0) ? nil : $0 } ?? meant
            remembered[reference.id] = next
            // Only after a change, so that nodes which disagree do not write in turn.
            let isNews = next != meant && next != before[reference.owner]
            if isNews, applied[reference.id] != nil { changes.append(.set(reference.key, next.json.documentBytes)) }
        }
        if local != remembered {
            lastRecipients = exchange(&local, with: remembered)
            file.save()
        }
        return changes
    }
}
