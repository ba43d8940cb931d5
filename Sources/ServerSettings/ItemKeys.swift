// The two forms of a rule or a route: KEY=VALUE&KEY=VALUE as it is stored, and the map of a file.

import PikoConfig
import PikoText

/// Reads and writes the keys that differ from their defaults.
struct ItemKeys<Root>: Sendable {
    private let keys: [(setting: Setting<Root>, unset: [String])]
    /// The error for a text that has another form, or an unknown key.
    private let refusal: String

    init(_ settings: [Setting<Root>], defaults: Root, refusal: String) {
        keys = settings.map { ($0, $0.texts(defaults)) }
        self.refusal = refusal
    }

    func chosen(in root: Root) -> [(setting: Setting<Root>, texts: [String])] {
        keys.compactMap { setting, unset in
            let texts = setting.texts(root)
            return texts == unset ? nil : (setting, texts)
        }
    }

    /// A list repeats its key, and values are percent-encoded.
    func pairs(of root: Root) -> [String] {
        chosen(in: root).flatMap { setting, texts in texts.map { "\(setting.path)=\(PercentText.encode($0, keeping: "/*@:"))" } }
    }

    static func pairs(in text: String) -> [String] {
        text.utf8.split(separator: UInt8(ascii: "&")).map { String(decoding: $0, as: UTF8.self) }
    }

    func assign(_ pairs: [String], to root: inout Root) throws(SettingError) {
        for pair in pairs {
            let parts = pair.utf8.split(separator: UInt8(ascii: "="), maxSplits: 1).map { String(decoding: $0, as: UTF8.self) }
            guard parts.count == 2, let setting = keys.first(where: { $0.setting.path == parts[0] })?.setting,
                let value = PercentText.decode(parts[1])
            else { throw SettingError(refusal) }
            do throws(SettingError) {
                try setting.assign(&root, value)
            } catch {
                throw SettingError("has a \(setting.path) that \(error.message)")
            }
        }
    }

    /// The keys as a file has them. `special` gives the value of a key that is not written as its texts.
    func node(of root: Root, special: (Setting<Root>, [String]) -> YAMLNode?) -> YAMLNode {
        var entries: [(key: String, value: YAMLNode)] = []
        for (setting, texts) in chosen(in: root) {
            let values = texts.map { YAMLNode(scalar: $0, isQuoted: setting.form == .list || setting.form == .scalar(mayBeQuoted: true)) }
            let value = special(setting, texts) ?? (setting.form == .list ? YAMLNode(list: values) : values[0])
            let path = setting.path.split(separator: ".").map(String.init)
            if path.count == 1 {
                entries.append((path[0], value))
            } else if entries.last?.key == path[0], case .map(let others)? = entries.last?.value.content {
                entries[entries.count - 1].value = YAMLNode(map: others.map { ($0.key, $0.value) } + [(path[1], value)])
            } else {
                entries.append((path[0], YAMLNode(map: [(path[1], value)])))
            }
        }
        return YAMLNode(map: entries)
    }
}

/// Nodes that come from no file.
extension YAMLNode {
    private static let start = TextPosition(line: 1, column: 1)

    init(scalar text: String, isQuoted: Bool = true) { self.init(.scalar(text: text, isQuoted: isQuoted), at: Self.start) }

    init(list items: [YAMLNode]) { self.init(.list(items), at: Self.start) }

    init(map entries: [(key: String, value: YAMLNode)]) {
        self.init(.map(entries.map { YAMLEntry(key: $0.key, at: Self.start, value: $0.value) }), at: Self.start)
    }
}
