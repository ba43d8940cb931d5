// Puts the stored secrets and files back where applied settings have masks. Pure.

package import PikoConfig
import PikoText

extension SettingValues {
    /// Takes a list of rules and the stored one, and returns the first with the stored values of its masked headers.
    package typealias HeaderRestoration = (_ rules: [String], _ stored: [String]) throws(ConfigError) -> [String]

    package var hasMasks: Bool {
        texts.contains { key, items in items.contains { Self.isMask($0, of: key) || Self.hasMaskedHeader($0, of: key) } }
    }

    /// A mask in a list's element takes its value from the stored element with the same ID or address.
    package func unmasked(by stored: SettingValues, headers: HeaderRestoration) throws(ConfigError) -> SettingValues {
        guard hasMasks else { return self }
        var result = self
        for key in keys {
            result.texts[key] = try Self.unmasked(texts[key, default: []], of: key, by: stored.texts[key] ?? [], headers)
            let formers = stored.elements(of: key)
            for element in elements(of: key) {
                let former = formers.first { $0.name == element.name }
                for (name, items) in element.texts {
                    let path = element.prefix + name
                    result.texts[path] = try Self.unmasked(items, of: path, by: former?.texts[name] ?? [], headers)
                }
            }
        }
        return result
    }

    private static func unmasked(_ items: [String], of key: String, by stored: [String], _ headers: HeaderRestoration) throws(ConfigError)
        -> [String]
    {
        if items.contains(where: { hasMaskedHeader($0, of: key) }) { return try headers(items, stored) }
        guard let last = items.lastIndex(where: { isMask($0, of: key) }) else { return items }
        guard last < stored.count, !stored[last].isEmpty else {
            throw ConfigError("\(key): has no value that \(mask) could keep; write it out")
        }
        guard items.count >= stored.count else { throw ConfigError("\(key): \(mask) does not tell which values stay; write them out") }
        return items.indices.map { isMask(items[$0], of: key) ? stored[$0] : items[$0] }
    }

    private static func isMask(_ text: String, of key: String) -> Bool {
        if text == mask { return setting(key)?.isSecret == true }
        return text == SettingsBundle.maskPath || text == maskPair
    }

    private static let maskPair = "\(SettingsBundle.maskPath):\(SettingsBundle.maskPath)"

    private static func hasMaskedHeader(_ text: String, of key: String) -> Bool {
        holdsRules(key) && text.pieces(between: "&").contains { $0.hasSuffix(mask) && String($0).pieces(between: ".set=").count > 1 }
    }
}
