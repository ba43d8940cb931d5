// A document whose fields merge one by one, such as a tenant or the shared settings (docs/dev/records.md). Pure.
//
// Version 0.4.0 stores the whole document in one record. That stays as the base, and a record for each changed field overrides it.
// Every write also replaces the base by a copy of the result, so that version 0.4.0 never reads an outdated secret.

import PikoCrypto
public import PikoJSON
public import PikoRecords
import PikoText

/// One document, as a node's records describe it.
public struct FieldRecords {
    /// By their paths. A missing field is null.
    public typealias Fields = [String: JSONValue]

    /// The member that marks a base as a copy. Version 0.4.0 drops it with each write.
    public static let copyMark = "copy"

    /// The values in effect.
    public private(set) var fields: Fields
    /// All values of the fields that were written at several nodes at once, until a write has seen them.
    public private(set) var rivals: [String: [JSONValue]] = [:]
    /// For each overridden field, the digests of its former values.
    private var replaced: [String: [String]] = [:]
    /// The overridden fields that version 0.4.0 has changed since.
    private var outdated: Set<String> = []
    private let kind: RecordKind
    private let id: String

    private static let replacedMax = 32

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
            let former = writes.flatMap { $0["replaced"]?.allStrings ?? [] }
            replaced[path] = former
            let written = base[path] ?? .null
            if !isCopy(path), !values.contains(written), written != StrictestValue.of(values, at: path) {
                guard former.contains(Self.digest(written)) else {
                    outdated.insert(path)
                    continue
                }
                // Version 0.4.0 has either not seen the override, or set the former value again. So only its guards count.
                if StrictestValue.mayRestrict(written, beyond: values, at: path) {
                    values.append(written)
                    outdated.insert(path)
                }
            }
            let value = StrictestValue.of(values, at: path)
            fields[path] = value == .null ? nil : value
            if values.contains(where: { $0 != values[0] }) { rivals[path] = values }
        }
    }

    /// The ID of the document that an override belongs to.
    public static func id(of key: RecordKey) -> String { String(key.name.prefix { $0 != " " }) }

    /// The fields to write for a new version: those that differ, and the contested ones that the request names.
    public func patch(to new: Fields, naming isNamed: (String) -> Bool) -> Fields {
        let changed = Set(fields.keys).union(new.keys).filter { fields[$0] != new[$0] }
        return Dictionary(uniqueKeysWithValues: changed.union(rivals.keys.filter(isNamed)).map { ($0, new[$0] ?? .null) })
    }

    /// The overrides for a patch. Write a new copy of the base with them.
    /// `yieldsToOlderNodes`: a member runs version 0.4.0, and must be able to set a field back to a former value.
    public func changes(for patch: Fields, yieldsToOlderNodes: Bool) -> [RecordChange] {
        outdated.union(patch.keys).union(patch.keys.compactMap(StrictestValue.companion)).sorted().map { path in
            let former = (replaced[path] ?? []) + ((rivals[path] ?? []) + [fields[path] ?? .null]).map(Self.digest)
            // The oldest value stays, because a node that missed all overrides has it.
            let kept = former.prefix(1) + former.dropFirst().suffix(Self.replacedMax - 1)
            let unseen = patch[path] == nil ? rivals[path] : nil
            let bytes = Self.bytes(patch[path] ?? fields[path], rivals: unseen, replacing: yieldsToOlderNodes ? [] : Array(kept))
            return bytes.count <= RecordLimits.restrictiveBytesMax ? .restrict(key(path), bytes) : .set(key(path), bytes)
        }
    }

    /// Gives a field that has no override one with its present value. Any real write beats it.
    public func pin(_ path: String) -> RecordChange? {
        replaced[path] == nil ? .set(key(path), Self.bytes(fields[path], replacing: [])) : nil
    }

    /// Drops all overrides.
    public var removal: [RecordChange] { replaced.keys.sorted().map { .delete(key($0)) } }

    private func key(_ path: String) -> RecordKey { RecordKey(kind, "\(id) \(path)") }

    private static func bytes(_ value: JSONValue?, rivals: [JSONValue]? = nil, replacing former: [String]) -> [UInt8] {
        JSONValue(fields: ["value": value, "rivals": rivals.map(JSONValue.array), "replaced": JSONValue(strings: former)]).documentBytes
    }

    private static func digest(_ value: JSONValue) -> String { Hex.encode(SHA256.hash(value.documentBytes).prefix(8)) }
}
