// Which records keep somebody out, so that a node must not serve without them. See docs/dev/records.md. Pure.

import PikoJSON
import PikoNodeState
import PikoOwners
import PikoRecords
import PikoServerSettings

extension RecordKey {
    /// Whether any value of this record keeps somebody out.
    fileprivate var isGuard: Bool { kind == .rule || kind == .tenantSuspension || OwnerRecords.isSuspension(self) }

    /// The field that an override replaces.
    fileprivate var field: String { String(name.dropFirst(FieldRecords.id(of: self).count + 1)) }

    /// Whether `Record.mayHaveGuarded` can be true for this key.
    var mayGuard: Bool { isGuard || [.revocation, .settings, .settingsField, .tenant, .tenantField].contains(kind) }
}

extension Record {
    /// Whether the record keeps somebody out now. A document's base has all its fields, so most overrides need no look.
    var holdsGuard: Bool {
        // A shared line of a list is no guard. An empty node may have that list too, and would then vouch for lost rules.
        if key.kind == .revocation { return true }
        guard key.mayGuard, let value else { return false }
        if key.isGuard { return true }
        let json = JSONValue(document: value) ?? .null
        switch key.kind {
        case .settings: return key == .sharedSettings && Self.hasGuard(shared: json)
        case .tenant: return Self.hasGuard(tenant: json)
        // A tenant that was always private can't turn public by a loss.
        case .tenantField: return key.field == "public" && json["value"] != .bool(true)
        default: return false
        }
    }

    /// Whether the record holds a guard, or may be what a removed guard has left. Such a record never expires.
    var mayHaveGuarded: Bool {
        if key.isGuard { return true }
        switch key.kind {
        case .settingsField, .tenantField:
            return ["endpoints", "proxy.ports", "public"].contains(key.field) || GuardSettings.contains(key.field)
        default: return key.kind == .tenant && isEnded || holdsGuard
        }
    }

    /// Settings that this version can't read may have any guard.
    private static func hasGuard(shared json: JSONValue) -> Bool {
        guard let values = try? SettingsBundle(json: json).values else { return true }
        return values.texts.keys.contains(where: GuardSettings.contains) || values.rules.contains(where: \.isGuard)
    }

    private static func hasGuard(tenant json: JSONValue) -> Bool {
        let settings = TenantDocument(json["settings"] ?? .null)
        if settings.fields.keys.contains(where: GuardSettings.contains) { return true }
        if settings.fields[RuleKey.endpoints]?.array?.isEmpty != false { return false }
        guard let tenant = try? settings.config(name: json.text("name")) else { return true }
        return tenant.endpoints.contains(where: \.isGuard)
    }
}
