// The cluster's shared settings as records: a base with all of them, and an override for each key that has changed. Does no I/O.

import PikoConfig
import PikoJSON
internal import PikoMigrations
import PikoNodeState
import PikoOwners
import PikoRecords
import PikoServerSettings

/// The shared settings at one moment.
struct SettingsRecords {
    static let baseKey = RecordKey.sharedSettings

    let bundle: SettingsBundle
    let document: FieldRecords
    /// Whether the base has all values in effect.
    let isBaseCurrent: Bool
    /// Whether the base has the old form that refuses every visitor.
    let hasBarrier: Bool

    /// `copy` gives the settings of a node that has no records of them yet.
    init(_ map: RecordMap, otherwise copy: () throws(ConfigError) -> SettingsBundle) throws(ConfigError) {
        let json = map.value(Self.baseKey).map { JSONValue(document: $0) ?? .null }
        let base = try (json == nil ? copy() : SharedKeys.bundle(json)).fields
        let isCopy = json == nil || json?[FieldRecords.copyMark] != nil
        let real = FormsOf0_11_0.settings(behindBarrierIn: base, of: json)
        document = FieldRecords(.settingsField, id: Self.baseKey.name, base: real, overrides: map.records(of: .settingsField)) { path in
            isCopy || FormsOf0_11_0.isBarrier(base, at: path)
        }
        bundle = try SharedKeys.checked(SettingsBundle(fields: document.fields))
        isBaseCurrent = real == document.fields
        hasBarrier = base.keys.contains { FormsOf0_11_0.isBarrier(base, at: $0) }
    }

    /// The lists of rules that were written at several nodes at once.
    var conflictingRules: [[EndpointRule]] { (document.conflicts["endpoints"] ?? []).map { $0.allStrings.map(GuardList.entry) } }

    func changes(for patch: FieldRecords.Fields) throws(ConfigError) -> [RecordChange] {
        let fields = document.fields.merging(patch) { $1 }.filter { $0.value != .null }
        let copy = FieldRecords.markedAsCopy(try SettingsBundle(fields: fields).json)
        return document.changes(for: patch) + [.set(Self.baseKey, copy.documentBytes)]
    }
}
