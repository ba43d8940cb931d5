// A document whose fields merge one by one, such as a tenant or the shared settings (docs/dev/records.md). Pure.
//
// One record, the base, has the whole document, and a record for each changed field overrides it. Every write also replaces the base by a
// copy of the result. Some readers look only at the base, and a replaced secret must not stay in it.

import PikoCrypto
public import PikoJSON
internal import PikoMigrations
public import PikoRecords
import PikoText

/// One document, as a node's records describe it.
public struct FieldRecords {
    /// By their paths. A missing field is null.
    public typealias Fields = [String: JSONValue]

    /// The member that marks a base as a copy.
    public static let copyMark = "copy"

    /// The values in effect.
    public private(set) var fields: Fields
    /// All values of the fields that were written at several nodes at once, until a write has seen them.
    public private(set) var conflicts: [String: [JSONValue]] = [:]
    private var overridden: Set<String> = []
    /// The overridden fields that a base without the mark has changed since.
    private var outdated: Set<String> = []
    private let kind: RecordKind
    private let id: String

    /// `isCopy`: whether the base's value of a field is only a copy, which never beats an override.
    public init(_ kind: RecordKind, id: String, base: Fields = [:], overrides: [Record] = [], isCopy: (String) -> Bool = { _ in true }) {
        self.kind = kind
        self.id = id
        fields = base
        for record in overrides {
            let path = String(record.key.name.dropFirst(id.count + 1))
            let stored = record.restrictiveValues.isEmpty ? [record.value] : record.restrictiveValues
            let writes = stored.compactMap { $0.flatMap(JSONValue.init(document:)) }
            if writes.isEmpty { continue }
            var values = writes.flatMap { [$0["value"] ?? .null] + $0.items("rivals") }
            overridden.insert(path)
            let written = base[path] ?? .null
            if !isCopy(path), !values.contains(written), written != StrictestValue.of(values, at: path) {
                switch FormsOf0_4_0.age(of: written, beside: writes) {
                case .older:
                    break
                case .newer:
                    outdated.insert(path)
                    continue
                case .unknown:
                    // Only its guards count.
                    guard StrictestValue.mayRestrict(written, beyond: values, at: path) else { break }
                    values.append(written)
                    outdated.insert(path)
                }
            }
            let value = StrictestValue.of(values, at: path)
            fields[path] = value == .null ? nil : value
            if values.contains(where: { $0 != values[0] }) { conflicts[path] = values }
        }
    }

    public static func markedAsCopy(_ base: JSONValue) -> JSONValue { base.updating(fields: [copyMark: .bool(true)]) }

    /// The ID of the document that an override belongs to.
    public static func id(of key: RecordKey) -> String { String(key.name.prefix { $0 != " " }) }

    /// The fields to write for a new version: those that differ, and the contested ones that the request names.
    public func patch(to new: Fields, naming isNamed: (String) -> Bool) -> Fields {
        let changed = Set(fields.keys).union(new.keys).filter { fields[$0] != new[$0] }
        return Dictionary(uniqueKeysWithValues: changed.union(conflicts.keys.filter(isNamed)).map { ($0, new[$0] ?? .null) })
    }

    /// The overrides for a patch. Write a new copy of the base with them.
    public func changes(for patch: Fields) -> [RecordChange] {
        outdated.union(patch.keys).union(patch.keys.compactMap(StrictestValue.companion)).sorted().map { path in
            let unseen = patch[path] == nil ? conflicts[path] : nil
            let bytes = JSONValue(fields: ["value": patch[path] ?? fields[path], "rivals": unseen.map(JSONValue.array)]).documentBytes
            return bytes.count <= RecordLimits.restrictiveBytesMax ? .restrict(key(path), bytes) : .set(key(path), bytes)
        }
    }

    /// Drops all overrides.
    public var removal: [RecordChange] { overridden.sorted().map { .delete(key($0)) } }

    private func key(_ path: String) -> RecordKey { RecordKey(kind, "\(id) \(path)") }
}
