// Shared settings as people may see them: in the form of a file, and with masks in place of secrets and files. Pure.

import PikoConfig
package import PikoJSON
import PikoServerSettings

/// The lists that several files add up to, and that a deploy key may change.
package enum SettingCollection: String, CaseIterable, Sendable {
    case routes, ports, rules

    /// Its key in `SettingValues`.
    package var key: String { self == .rules ? RuleKey.endpoints : "proxy.\(rawValue)" }

    package static var keys: [String] { allCases.map(\.key) }
}

/// A key's value, or one item of its list.
package struct SettingEntry {
    /// Equal for equal values. It may hold a secret.
    package let identity: String
    package let shown: () -> JSONValue
}

extension SettingValues {
    package static let mask = "***"

    /// None if the key is not set.
    package func entries(of key: String) -> [SettingEntry] {
        let elements = elements(of: key).map { element in
            let keys = element.texts.keys.sorted()
            let identity = JSONValue.array(keys.map { JSONValue(strings: [$0] + element.texts[$0, default: []]) })
            return SettingEntry(identity: identity.documentText) { Self.shown(element) }
        }
        return elements + texts[key, default: []].map { text in SettingEntry(identity: text) { Self.shown(text, of: key) } }
    }

    private static func shown(_ element: Element) -> JSONValue {
        let names = element.texts.keys.sorted()
        let ordered = names.filter(Element.namingKeys.contains) + names.filter { !Element.namingKeys.contains($0) }
        return .object(
            ordered.map { name in
                let key = element.prefix + name
                let items = element.texts[name, default: []].map { shown($0, of: key) }
                return JSONMember(name, setting(key)?.form == .list ? .array(items) : items.first ?? .null)
            })
    }

    private static func shown(_ text: String, of key: String) -> JSONValue {
        if holdsRules(key) { return json(GuardList.entry(text).node, holdsHeaders: false) }
        if key.hasSuffix(".routes"), let route = try? HostRoute(settingText: text) { return json(route.node, holdsHeaders: false) }
        guard let setting = setting(key), !text.isEmpty else { return .string(text) }
        if setting.isSecret || setting.traits.contains(.file) || text.hasPrefix("file:///./") { return .string(mask) }
        if setting.traits.contains(.filePair) { return .string("\(mask):\(mask)") }
        return [.truth, .scalar(mayBeQuoted: false)].contains(setting.form) ? json(word: text) : .string(text)
    }

    static func holdsRules(_ key: String) -> Bool { key == RuleKey.endpoints || key.hasSuffix(".\(RuleKey.endpoints)") }

    private static func json(_ node: YAMLNode, holdsHeaders: Bool) -> JSONValue {
        switch node.content {
        case .list(let items): .array(items.map { json($0, holdsHeaders: holdsHeaders) })
        case .map(let entries): .object(entries.map { JSONMember($0.key, json($0.value, holdsHeaders: $0.key == "set")) })
        case .scalar(let text, _) where holdsHeaders && text.hasSuffix(YAML.hiddenSecret):
            .string(text.dropLast(YAML.hiddenSecret.count) + mask)
        case .scalar(let text, let isQuoted): isQuoted ? .string(text) : json(word: text)
        }
    }

    private static func json(word: String) -> JSONValue {
        if let truth = Bool(word) { return .bool(truth) }
        return Int64(word).map(JSONValue.integer) ?? .string(word)
    }
}
