// The cluster's shared settings as records: a base with all of them, and an override for each key that has changed. Does no I/O.
//
// Version 0.4.0 reads only the base, and knows no rules from `piko rules`. While there are any, the base tells it to refuse every visitor.

import PikoConfig
import PikoJSON
import PikoNodeState
import PikoOwners
import PikoRecords
import PikoServerSettings

/// The shared settings at one moment.
struct SettingsRecords {
    static let baseKey = RecordKey.sharedSettings

    let bundle: SettingsBundle
    let document: FieldRecords
    private let base: FieldRecords.Fields

    /// A node's own file may override one of the two. The last block tells them from an operator's values.
    private static let barrier: FieldRecords.Fields = [
        "endpoints": JSONValue(strings: ["match=*&access.deny=0.0.0.0/0&access.deny=::/0&access.deny=0.0.4.0/32"]),
        "proxy.access.deny": JSONValue(strings: ["0.0.0.0/0", "::/0", "0.0.4.0/32"]),
    ]

    /// The member of the base with the values that the barrier replaces. A node may get the base before their overrides.
    private static let hiddenMember = "hidden"

    /// `copy` gives the settings of a node that has no records of them yet.
    init(_ map: RecordMap, otherwise copy: () throws(ConfigError) -> SettingsBundle) throws(ConfigError) {
        let json = map.value(Self.baseKey).map { JSONValue(document: $0) ?? .null }
        let base = try (json == nil ? copy() : SharedKeys.bundle(json)).fields
        let isCopy = json == nil || json?[FieldRecords.copyMark] != nil
        self.base = base
        var real = base
        if let hidden = json?[Self.hiddenMember] {
            for path in Self.barrier.keys { real[path] = hidden[path] }
        }
        document = FieldRecords(.settingsField, id: Self.baseKey.name, base: real, overrides: map.records(of: .settingsField)) { path in
            isCopy || Self.barrier[path].map { $0 == base[path] } == true
        }
        bundle = try SharedKeys.checked(SettingsBundle(fields: document.fields))
    }

    /// The lists of rules that were written at several nodes at once.
    var rivalRules: [[EndpointRule]] { (document.rivals["endpoints"] ?? []).map { $0.allStrings.map(GuardList.entry) } }

    func isBaseCurrent(hasBarrier: Bool) -> Bool { base == Self.copy(of: document.fields, hasBarrier: hasBarrier) }

    func changes(for patch: FieldRecords.Fields, hasBarrier: Bool, yieldsToOlderNodes: Bool) throws(ConfigError) -> [RecordChange] {
        let fields = document.fields.merging(patch) { $1 }.filter { $0.value != .null }
        let copy = try SettingsBundle(fields: Self.copy(of: fields, hasBarrier: hasBarrier)).json
        let pins = hasBarrier ? Self.barrier.keys.compactMap(document.pin) : []
        var marks = [JSONMember(FieldRecords.copyMark, .bool(true))]
        if hasBarrier {
            let hidden = Self.barrier.keys.sorted().compactMap { path in fields[path].map { JSONMember(path, $0) } }
            marks.append(JSONMember(Self.hiddenMember, .object(hidden)))
        }
        return pins + document.changes(for: patch, yieldsToOlderNodes: yieldsToOlderNodes)
            + [.set(Self.baseKey, copy.updating(marks).documentBytes)]
    }

    private static func copy(of fields: FieldRecords.Fields, hasBarrier: Bool) -> FieldRecords.Fields {
        hasBarrier ? fields.merging(barrier) { $1 } : fields
    }
}
