// Chooses among the values that several nodes gave one field at once. No value may undo the guard of another. Pure.

import PikoBase
import PikoJSON

/// The rule for each kind of field. Lists of rules need none: the losers apply as `GuardList`s.
package enum StrictestValue {
    /// `values`: the latest write first. Null stands for a removal.
    static func of(_ values: [JSONValue], at path: String) -> JSONValue {
        let present = values.filter { $0 != .null }
        guard let latest = present.first, values.contains(where: { $0 != latest }) else { return values.first ?? .null }
        if path == "public" { return .bool(false) }
        if path == "proxy.public_http" { return present.first { $0.allStrings == ["false"] } ?? .null }
        if path.hasSuffix("access.deny") { return JSONValue(strings: Set(present.flatMap(\.allStrings)).sorted()) }
        if path.hasSuffix("access.allow") { return JSONValue(strings: present.map(\.allStrings).reduce([], intersection)) }
        if path.hasSuffix(".extra_hmac_secret_keys") {
            let common = latest.allStrings.filter { secret in values.allSatisfy { $0.allStrings.contains(secret) } }
            return common.isEmpty ? .null : JSONValue(strings: common)
        }
        return latest
    }

    /// Whether a further value has a guard that the others may lack.
    static func mayRestrict(_ value: JSONValue, beyond values: [JSONValue], at path: String) -> Bool {
        if path == "endpoints" { return value.array?.isEmpty == false }
        let isGuard = ["public", "public_http", "access.allow", "access.deny"].contains(where: path.hasSuffix)
        return isGuard && of(values + [value], at: path) != of(values, at: path)
    }

    /// The addresses that both lists allow. An empty list allows all.
    package static func intersection(_ first: [String], _ second: [String]) -> [String] {
        if first.isEmpty || second.isEmpty { return first + second }
        let common = Set(blocks(of: first, within: second) + blocks(of: second, within: first))
        return common.isEmpty ? ["0.0.0.0/32"] : common.sorted()
    }

    private static func blocks(of list: [String], within other: [String]) -> [String] {
        let outer = other.compactMap { AddressBlock(masking: $0) }
        return list.filter { text in AddressBlock(masking: text).map { block in outer.contains { $0.contains(block) } } ?? false }
    }
}
