// Chooses among the values that several nodes gave one field at once. No value may undo the guard of another. Pure.

import PikoBase
import PikoConfig
import PikoJSON

/// The rule for each kind of field. Lists of rules need none: the losers apply as `GuardList`s.
package enum StrictestValue {
    /// An allow list that admits no client.
    static let nobody = EmptyAllowLists.nobody

    /// `values`: the latest write first. Null stands for a removal.
    static func of(_ values: [JSONValue], at path: String) -> JSONValue {
        let present = values.filter { $0 != .null }
        guard let latest = present.first, values.contains(where: { $0 != latest }) else { return values.first ?? .null }
        if path == "public" { return .bool(false) }
        if path == "proxy.public_http" { return present.first { $0.allStrings == ["false"] } ?? .null }
        if path.hasSuffix("access.deny") { return JSONValue(strings: Set(present.flatMap(\.allStrings)).sorted()) }
        if path.hasSuffix("access.allow") { return JSONValue(strings: present.map(\.allStrings).reduce([], intersection)) }
        if [".extra_hmac_secret_keys", ".extra_hmac_secret_key_files"].contains(where: path.hasSuffix) {
            return common(latest, values) ?? .null
        }
        // Without any key, the server would not start, or would need no tokens. A list that has only grown is the longer one.
        if signingKeys.contains(path) { return common(latest, present) ?? present.min { secrets($0).count < secrets($1).count } ?? latest }
        if path == ConflictingPorts.path { return ConflictingPorts.guarding(latest, like: present) }
        return latest
    }

    /// The field that a write to this one repeats. Otherwise a concurrent rotation would keep a replaced secret as an extra one.
    static func companion(of path: String) -> String? {
        ["hmac_secret_key", "hmac_secret_key_file"].first { path.hasSuffix(".\($0)") }.map { "\(path.dropLast($0.count))extra_\($0)s" }
    }

    /// `SettingsBundle` keeps fleet.key in the field "fleet.cert".
    private static let signingKeys: Set = ["fleet.cert", "fleet.key_file", "login.keys", "login.key_files"]

    /// A value is a list, or a bundle with one list and its files.
    private static func secrets(_ value: JSONValue) -> [String] { (value["values"]?.allMembers.first?.value ?? value).allStrings }

    /// The value with only the secrets that all have. Nil if there are none.
    private static func common(_ value: JSONValue, _ all: [JSONValue]) -> JSONValue? {
        let kept = secrets(value).filter { secret in all.allSatisfy { secrets($0).contains(secret) } }
        if kept.isEmpty { return nil }
        guard let key = value["values"]?.allMembers.first?.name else { return JSONValue(strings: kept) }
        let files = value.items("files").filter { file in all.allSatisfy { $0.items("files").contains(file) } }
        let lists = JSONValue.object([JSONMember(key, JSONValue(strings: kept))])
        return JSONValue(fields: ["version": value["version"], "values": lists, "files": .array(files)])
    }

    /// Whether a further value has a guard that the others may lack.
    static func mayRestrict(_ value: JSONValue, beyond values: [JSONValue], at path: String) -> Bool {
        if path == "endpoints" { return value.array?.isEmpty == false }
        let isGuard = ["public", "public_http", "access.allow", "access.deny", ConflictingPorts.path].contains(where: path.hasSuffix)
        return isGuard && of(values + [value], at: path) != of(values, at: path)
    }

    /// The addresses that both lists allow. An empty list allows all.
    package static func intersection(_ first: [String], _ second: [String]) -> [String] {
        if first.isEmpty || second.isEmpty { return first + second }
        let common = Set(blocks(of: first, within: second) + blocks(of: second, within: first))
        return common.isEmpty ? nobody : common.sorted()
    }

    private static func blocks(of list: [String], within other: [String]) -> [String] {
        let outer = other.compactMap { AddressBlock(masking: $0) }
        return list.filter { text in AddressBlock(masking: text).map { block in outer.contains { $0.contains(block) } } ?? false }
    }
}
