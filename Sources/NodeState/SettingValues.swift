// The settings that someone has written down, without defaults. They can be filtered, merged and written as a file again. Pure.

package import PikoConfig
internal import PikoServerSettings

/// A server's given keys.
package struct SettingValues: Equatable, Sendable {
    /// Each key's value, or its items. A list of maps has an empty entry, and keys such as "proxy.ports.0.route".
    /// A list of `rules` has the key "endpoints" (`RuleKey`).
    package var texts: [String: [String]]

    /// With a domain, these sections count even when they are empty.
    private static let meaningfulSections = ["proxy.auth", "upstream.tls"]
    private static let lists = ServerConfig.schema.lists
    /// The keys of a list's elements are here with the index 0.
    private static let settings = Dictionary((ServerConfig.schema.settings + lists.flatMap { $0.settings(0) }).map { ($0.path, $0) }) { $1 }

    package init(_ texts: [String: [String]] = [:]) { self.texts = texts }

    package init(_ file: ConfigFile) throws(ConfigError) { try self.init(Invocation(command: .serverRun), file: file, environment: [:]) }

    package init(_ invocation: Invocation, file: ConfigFile?, environment: [String: String]) throws(ConfigError) {
        let (config, paths) = try ServerConfig.given(invocation, stored: [], file: file, environment: environment)
        texts = [:]
        var settings = ServerConfig.schema.settings
        for list in Self.lists where paths.contains(list.path) {
            texts[list.path] = []
            settings += (0..<list.count(config)).flatMap(list.settings)
        }
        for setting in settings where paths.contains(setting.path) { texts[setting.path] = setting.texts(config) }
        let lists = config.upstream.tenants.enumerated().map { ("upstream.tenants.\($0).", $1.endpoints) }
        for (prefix, rules) in [("", config.rules.endpoints)] + lists {
            let (key, storedKey) = (prefix + RuleKey.rules, prefix + RuleKey.endpoints)
            if paths.contains(key), paths.contains(storedKey) {
                let message = "\(key): \(RuleKey.conflict)"
                throw ConfigError(file?.placing(message, environment: invocation.expandsEnvironment ? environment : nil) ?? message)
            }
            if texts.removeValue(forKey: key) != nil || paths.contains(storedKey) { texts[storedKey] = rules.map(\.settingText) }
        }
        for section in Self.meaningfulSections where paths.contains(section) && under(section).texts.isEmpty { texts[section] = [] }
    }

    /// The key's value; empty if it has none.
    package subscript(key: String) -> String { texts[key]?.first ?? "" }

    /// The keys, with each list of maps as one.
    package var keys: [String] { texts.keys.filter { Self.element(of: $0) == nil }.sorted() }

    /// The keys that hold a secret, or name a file with one.
    package var secretKeys: [String] {
        let ends = ["key_file", "key_files", "secret_file", ".key", ".certs"]
        return texts.keys.sorted().filter { key in
            !self[key].isEmpty && !key.hasSuffix("public_key_file")
                && (Self.setting(key)?.isSecret == true || ends.contains(where: key.hasSuffix))
        }
    }

    package func filter(_ isKept: (String) -> Bool) -> SettingValues { SettingValues(texts.filter { isKept($0.key) }) }

    package func under(_ section: String) -> SettingValues { filter { Self.isKey($0, in: [section]) } }

    package func removing(_ sections: [String]) -> SettingValues { filter { !Self.isKey($0, in: sections) } }

    /// The other's keys win. A list is replaced as a whole.
    package func merging(_ other: SettingValues) -> SettingValues {
        SettingValues(removing(Self.lists.map(\.path).filter { other.texts[$0] != nil }).texts.merging(other.texts) { $1 })
    }

    package static func isKey(_ key: String, in sections: [String]) -> Bool { sections.contains { key == $0 || key.hasPrefix($0 + ".") } }

    static func element(of key: String) -> (list: String, index: Int, key: String)? {
        guard let list = lists.first(where: { key.hasPrefix($0.path + ".") })?.path else { return nil }
        let parts = key.dropFirst(list.count + 1).split(separator: ".", maxSplits: 1)
        guard parts.count == 2, let index = Int(parts[0]) else { return nil }
        return (list, index, String(parts[1]))
    }

    static func setting(_ key: String) -> Setting<ServerConfig>? { settings[element(of: key).map { "\($0.list).0.\($0.key)" } ?? key] }

    // MARK: Paths

    /// Replaces the path of each file whose contents are a setting.
    package func mappingFiles<Failure>(_ map: (_ key: String, _ path: String) throws(Failure) -> String) throws(Failure) -> SettingValues {
        var result = self
        for (key, items) in texts {
            let traits = Self.setting(key)?.traits ?? []
            for (index, text) in items.enumerated() where !text.isEmpty {
                if traits.contains(.file) {
                    result.texts[key]?[index] = try map(key, text)
                } else if traits.contains(.filePair) {
                    var pair: [String] = []
                    for path in text.split(separator: ":") { pair.append(try map(key, trimmed(String(path)))) }
                    result.texts[key]?[index] = pair.joined(separator: ":")
                } else if key.hasSuffix(".jwks.endpoint"), let path = Self.keySetPath(text) {
                    // A file URL can't be relative, so "/./" marks such a path.
                    let new = try map(key, path.hasPrefix("/./") ? String(path.dropFirst(3)) : path)
                    result.texts[key]?[index] = (new.hasPrefix("/") ? "file://" : "file:///./") + new
                }
            }
        }
        return result
    }

    private static func keySetPath(_ url: String) -> String? {
        var auth = AuthConfig()
        auth.jwks.endpoint = url
        return auth.jwks.filePath
    }

    /// Makes all relative paths begin at `folder`.
    package func resolvingPaths(in folder: String) -> SettingValues {
        func resolved(_ path: String) -> String { path.isEmpty || path.hasPrefix("/") ? path : "\(folder)/\(path)" }
        var result = mappingFiles { resolved($1) }
        for (key, items) in texts where Self.setting(key)?.traits.isPath == true {
            result.texts[key] = items.map(resolved)
        }
        return result
    }

    // MARK: As a file

    /// A configuration file that says the same, secrets included.
    package var yaml: [UInt8] {
        var elements: [String: [Int: [YAMLEntry]]] = [:]
        for key in texts.keys.sorted() {
            guard let element = Self.element(of: key) else { continue }
            elements[element.list, default: [:]][element.index, default: []].append(Self.entry(element.key, content(of: key)))
        }
        let entries = keys.map { key in
            let items = elements[key]?.sorted { $0.key < $1.key }.map { Self.node(.map($0.value)) }
            return Self.entry(key, items.map { .list($0) } ?? content(of: key))
        }
        return Array(YAML.write(Self.node(.map(entries))).utf8)
    }

    private func content(of key: String) -> YAMLNode.Content {
        if Self.meaningfulSections.contains(key) { return .map([]) }
        guard let form = Self.setting(key)?.form, form != .list else {
            return .list(texts[key, default: []].map { Self.node(.scalar(text: $0, isQuoted: true)) })
        }
        // Only a number or a truth value goes unquoted, so that no value can add a key.
        let isWord = self[key].allSatisfy { $0.isLetter || $0.isNumber || "+-.".contains($0) }
        return .scalar(text: self[key], isQuoted: form == .scalar(mayBeQuoted: true) || !isWord)
    }

    private static func node(_ content: YAMLNode.Content) -> YAMLNode { YAMLNode(content, at: TextPosition(line: 1, column: 1)) }

    private static func entry(_ key: String, _ content: YAMLNode.Content) -> YAMLEntry {
        YAMLEntry(key: key, at: TextPosition(line: 1, column: 1), value: node(content))
    }

    /// The keys and sections for which the file says `null`.
    package static func nulls(in root: YAMLNode) -> [String] {
        func nulls(_ node: YAMLNode, _ path: [String]) -> [String] {
            if case .map(let entries) = node.content { return entries.flatMap { nulls($0.value, path + [$0.key]) } }
            return node.isWrittenNull ? [path.joined(separator: ".")] : []
        }
        return nulls(root, [])
    }
}
