// What `piko server apply` has to do to tenants and users. Pure: the caller makes the dry runs.

import PikoDocuments
import PikoJSON

/// The write that gives one owner its settings.
struct OwnerWrite {
    let key: OwnerKey
    let body: JSONValue
    /// Nil for a new owner.
    let former: JSONValue?
    /// The settings that the server has said it would store.
    private var result: JSONValue?
    private(set) var omitted: [String] = []
    private(set) var unguarded: [String] = []
    var report: AccessReport?
    /// Why its dry run was refused, if an earlier step may cure that.
    var doubt: String?

    init(key: OwnerKey, body: JSONValue, former: JSONValue?) {
        self.key = key
        self.body = body
        self.former = former
    }

    /// Takes the answer of its dry run.
    mutating func learn(_ answer: JSONValue) {
        let tenant = TenantSummary(answer)
        result = tenant.settings?.json.updating(fields: ["suspended": body["suspended"]])
        omitted = (tenant.omitted ?? []).map { "\($0) of \(key.phrase)" }
        unguarded = tenant.unguarded ?? []
        report = tenant.receipt.report
        doubt = nil
    }

    var change: SettingChange {
        let old = StoredOwner.lines(of: former ?? .null)
        let new = StoredOwner.lines(of: StoredOwner.withoutDefaults(result ?? TenantSecrets.masked(body), of: key.kind))
        var change = SettingChange()
        change.key = key.text
        if former == nil { change.isNew = true }
        change.old = old.filter { !new.contains($0) }
        change.new = new.filter { !old.contains($0) }
        return change
    }
}

struct OwnerPlan {
    var stored: [OwnerKey: StoredOwner]
    /// Tenants first. Until the dry runs, some of them may change nothing.
    var writes: [OwnerWrite] = []
    private(set) var suspensions: [OwnerKey] = []
    /// The owners that the files lack, and that stay as they are.
    private(set) var lacking: [OwnerKey] = []
    /// Those that stay suspended although their entry says otherwise.
    private(set) var unresumed: [OwnerKey] = []
    private var added: Set<OwnerKey> = []

    init(_ entries: [OwnerEntry], stored: [OwnerKey: StoredOwner], pruned: [OwnerKind]) {
        self.stored = stored
        for entry in entries.sorted(by: { $0.key < $1.key }) {
            guard let owner = stored[entry.key] else {
                let body = entry.settings.updating(fields: ["suspended": entry.isSuspended == true ? .bool(true) : nil])
                writes.append(OwnerWrite(key: entry.key, body: body, former: nil))
                added.insert(entry.key)
                continue
            }
            if entry.isSuspended == true, !owner.isSuspended { suspensions.append(entry.key) }
            if entry.isSuspended == false, owner.isSuspended { unresumed.append(entry.key) }
            let body = owner.completing(entry.settings)
            if owner.isFromFile || !owner.matches(body, of: entry.key.kind) {
                writes.append(OwnerWrite(key: entry.key, body: body, former: owner.settings))
            }
        }
        let named = Set(entries.map(\.key))
        let others = stored.filter { !named.contains($0.key) && !$0.value.isFromFile && !$0.value.isSuspended }.keys.sorted()
        suspensions += others.filter { pruned.contains($0.kind) }
        lacking = others.filter { !pruned.contains($0.kind) }
    }

    var isEmpty: Bool { writes.isEmpty && suspensions.isEmpty }

    /// Whether an earlier step may cure the refusal of a dry run. `settings`: the keys of the settings that change.
    func mayCure(_ refusal: Refusal, of write: OwnerWrite, settings: [String]) -> Bool {
        let field = String((refusal.field ?? "").prefix { $0 != "." })
        switch refusal.kind {
        case .conflict:
            if field == "name" || suspendedHolder(against: write) != nil { return false }
            return !settings.isEmpty || writes.contains { $0.key != write.key && $0.former != nil }
        case .invalid where field == "reach":
            let reached = (write.body["reach"]?.allStrings ?? []).filter { $0.contains("/") && !$0.hasPrefix("*/") }
            let tenants = reached.map { item in OwnerKey(kind: .tenants, name: String(item.prefix { $0 != "/" })) }
            let missing = tenants.filter { stored[$0] == nil }
            return !missing.isEmpty && missing.allSatisfy(added.contains)
        case .invalid where ["rules", "endpoints"].contains(field):
            return settings.contains { $0.hasPrefix("login.") || $0 == "proxy.issuers" }
        default: return false
        }
    }

    /// A suspended owner that keeps something which the write asks for.
    func suspendedHolder(against write: OwnerWrite) -> OwnerKey? {
        let wanted = StoredOwner.holdings(in: write.body)
        let holders = stored.filter { key, owner in
            guard key != write.key, owner.isSuspended || suspensions.contains(key) else { return false }
            let settings = writes.first { $0.key == key }?.body ?? owner.settings
            return !StoredOwner.holdings(in: settings).isDisjoint(with: wanted)
        }
        return holders.keys.min()
    }
}
