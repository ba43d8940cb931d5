// From a YAML tree to a configuration, by the schema: what the schema does not know is refused with its place and the
// nearest name that it knows.

/// Decodes one file.
package struct ConfigDecoder<Root> {
    let schema: Schema<Root>
    let fileName: String
    private let home: HomeFolder
    /// Mistakes that a start goes on with.
    package private(set) var tolerated: [ToleratedError] = []
    /// Where each key stands.
    private(set) var places: [String: TextPosition] = [:]
    /// Set if the values are stored or shared. Whoever loads them would take an empty guard for one that is meant to be open.
    var keepsPlaceholders = false

    package init(schema: Schema<Root>, fileName: String, home: HomeFolder) {
        self.home = home
        self.schema = schema
        self.fileName = fileName
    }

    /// Sets what the tree says. Null, wherever it stands, leaves the default.
    package mutating func decode(_ node: YAMLNode, into root: inout Root) throws(ConfigError) {
        try decodeMap(node, prefix: "", settings: schema.settings, lists: schema.lists, into: &root)
    }

    /// Decodes one item of a list, whose keys all stand under `prefix`.
    mutating func decodeItem(_ node: YAMLNode, prefix: String, into root: inout Root) throws(ConfigError) {
        try decodeElement(node, prefix: prefix, settings: schema.settings, into: &root)
    }

    private mutating func decodeElement(_ node: YAMLNode, prefix: String, settings: [Setting<Root>], into root: inout Root) throws(ConfigError) {
        let paths = try decodeMap(node, prefix: prefix, settings: settings, lists: [], into: &root)
        for setting in settings where setting.isRequired && !paths.contains(setting.path) {
            throw failure(at: node.position, "\(setting.path) is missing")
        }
    }

    /// Decodes a map whose keys stand under `prefix` (which is empty or ends with "."); returns which paths it sets.
    @discardableResult
    private mutating func decodeMap(
        _ node: YAMLNode, prefix: String, settings: [Setting<Root>], lists: [SettingList<Root>], into root: inout Root
    ) throws(ConfigError) -> Set<String> {
        if node.isNothing, node.variable != .none, settings.contains(where: { $0.isGuard && $0.path.hasPrefix(prefix) }) {
            tolerated.append(emptyGuard(node, String(prefix.dropLast()), remedy: "remove the key"))
        }
        if node.isNull { return [] }
        guard case .map(let entries) = node.content else {
            let name = prefix.isEmpty ? "a configuration" : "\(prefix.dropLast())"
            var found = Self.kind(of: node)
            // Whoever writes "auth: SECRET" must not find it in a log. A short word is no secret.
            if case .scalar(let text, _) = node.content, text.utf8.count > 5 {
                if settings.contains(where: { $0.isSecret && $0.path.hasPrefix(prefix) }) { found = "one value" }
            }
            throw failure(at: node.position, "\(name) must contain keys (\"key: value\"), not \(found)")
        }
        var paths: Set<String> = []
        for entry in entries {
            let path = prefix + entry.key
            paths.insert(path)
            places[path] = entry.position
            let inner = path + "."
            if let index = Self.place(in: settings, where: { $0 == path }) {
                try decodeValue(entry.value, settings[index], into: &root)
            } else if let list = lists.first(where: { $0.path == path }) {
                try decodeElements(entry.value, list, into: &root)
            } else if Self.place(in: settings, where: { $0.hasPrefix(inner) }) != nil {
                paths.formUnion(
                    try decodeMap(entry.value, prefix: inner, settings: settings, lists: lists, into: &root))
            } else if schema.ignored.contains(path) {
                continue
            } else {
                throw unknownKey(entry, prefix: prefix, paths: settings.map(\.path) + lists.map(\.path))
            }
        }
        return paths
    }

    /// The first setting with such a path. A span copies no setting, which counts with thousands of tenants.
    private static func place(in settings: [Setting<Root>], where isWanted: (String) -> Bool) -> Int? {
        let all = settings.span
        for index in all.indices where isWanted(all[index].path) { return index }
        return nil
    }

    private mutating func decodeValue(_ node: YAMLNode, _ setting: Setting<Root>, into root: inout Root) throws(ConfigError) {
        if setting.isGuard, node.variable != .none, node.isNothing {
            let empty = setting.form == .list ? "[]" : setting.form == .truth ? "false" : "\"\""
            tolerated.append(emptyGuard(node, setting.path, remedy: "write \(empty)"))
            // A secret of blanks would be one that anybody guesses.
            return setting.makeEmpty(&root)
        }
        if setting.isRestriction, node.variable != .none, node.isNothing {
            var error = emptyGuard(node, setting.path, remedy: setting.form == .list ? "write []" : "write \"\"")
            error.isEmptyGuard = false
            tolerated.append(error)
        }
        if setting.isSecret, setting.form != .list, case .scalar(YAML.hiddenSecret, _) = node.content {
            let place = "\(fileName):\(node.position.line):\(node.position.column)"
            let message = "\(place): \(setting.path): is \(YAML.hiddenSecret), which check prints in place of a secret; write the secret itself"
            tolerated.append(ToleratedError(setting.path, message, isEmptyGuard: true))
            return setting.makeEmpty(&root)
        }
        if node.isNull {
            if setting.isRequired || setting.refusesNull { throw failure(at: node.position, "\(setting.path): a value is missing") }
            setting.clear(&root)
            return
        }
        if setting.form == .list {
            guard case .list(let items) = node.content else {
                let found = setting.isSecret || setting.showsValue != nil ? "" : ", not \(Self.kind(of: node))"
                throw failure(at: node.position, "\(setting.path): expected a list such as [a, b]\(found)")
            }
            setting.clear(&root)
            guard let form = setting.itemForm else {
                for item in items { try assignItem(item, setting, into: &root) }
                return
            }
            let text = form.reader(setting.path, fileName)
            for (index, item) in items.enumerated() {
                places["\(setting.path).\(index)"] = item.position
                var node = item
                if case .map = item.content { node = YAMLNode(.scalar(text: try text(item), isQuoted: true), at: item.position) }
                if Placeholder(item, isSecret: false) == .shellDefault { node.variable = .shellDefault }
                try assign(node, setting, into: &root)
            }
        } else {
            try assign(node, setting, into: &root)
        }
    }

    /// An empty value for a key that guards something, because of a variable.
    private func emptyGuard(_ node: YAMLNode, _ path: String, remedy: String) -> ToleratedError {
        let place = "\(fileName):\(node.position.line):\(node.position.column)"
        let name = path.isEmpty ? "the file" : path
        let message = "\(place): \(name): is empty, because its environment variable is not set or empty; set it, or \(remedy) if that is what you mean"
        return ToleratedError(path, message, isEmptyGuard: true)
    }

    private mutating func assignItem(_ node: YAMLNode, _ setting: Setting<Root>, into root: inout Root) throws(ConfigError) {
        guard case .scalar(let text, _) = node.content, !isBlank(text), let amendment = setting.amend(trimmed(text)) else {
            return try assign(node, setting, into: &root)
        }
        let message = failure(at: node.position, "\(setting.path): \(setting.shown(text)) \(amendment.refusal)").message
        tolerated.append(ToleratedError(setting.path, message))
        for item in amendment.instead { try? setting.assign(&root, item) }
    }

    private mutating func assign(_ node: YAMLNode, _ setting: Setting<Root>, into root: inout Root) throws(ConfigError) {
        guard case .scalar(let text, let isQuoted) = node.content else {
            throw failure(at: node.position, "\(setting.path): expected one value, not \(Self.kind(of: node))")
        }
        if let placeholder = Placeholder(node, isSecret: setting.isSecret) {
            let mistake = failure(at: node.position, "\(setting.path): \(placeholder.advice)")
            tolerated.append(try placeholder.tolerate(text, setting, in: &root, as: mistake, isKept: keepsPlaceholders))
            return
        }
        if node.variable == .cut {
            let message = "\(setting.path): its environment variable holds \" #\", which begins a comment; write the variable in double quotes"
            tolerated.append(ToleratedError(setting.path, failure(at: node.position, message).message))
        }
        // Files that list all defaults have it.
        if text.isEmpty, isQuoted, setting.isWord { return }
        if isQuoted && (setting.form == .truth || setting.form == .scalar(mayBeQuoted: false)) {
            throw failure(at: node.position, "\(setting.path): \"\(text)\" must not be quoted (a quoted value is a text)")
        }
        do throws(SettingError) {
            try setting.assign(&root, home.expanding(text, name: setting.path, placeholder: setting.placeholder))
        } catch {
            let advice = node.variable == .negativeDefault ? " (\(Placeholder.shellDefault.advice))" : ""
            throw failure(at: node.position, "\(setting.path): \(setting.shown(text)) \(error.message)\(advice)")
        }
    }

    private mutating func decodeElements(
        _ node: YAMLNode, _ list: SettingList<Root>, into root: inout Root
    ) throws(ConfigError) {
        if node.isNothing, node.variable != .none, list.settings(0).contains(where: \.isGuard) {
            tolerated.append(emptyGuard(node, list.path, remedy: "write []"))
        }
        list.removeAll(&root)
        if node.isNull { return }
        guard case .list(let items) = node.content else {
            throw failure(at: node.position, "\(list.path): expected a list (\"- key: value\"), not \(Self.kind(of: node))")
        }
        for (index, item) in items.enumerated() {
            list.append(&root)
            places["\(list.path).\(index)"] = item.position
            try decodeElement(item, prefix: "\(list.path).\(index).", settings: list.settings(index), into: &root)
        }
    }

    private func unknownKey(_ entry: YAMLEntry, prefix: String, paths: [String]) -> ConfigError {
        let siblings = paths.compactMap { path -> String? in
            guard path.hasPrefix(prefix) else { return nil }
            return path.dropFirst(prefix.count).split(separator: ".").first.map { String($0) }
        }
        let group = prefix.isEmpty ? "" : " in \(prefix.dropLast())"
        let hint = NearestName.hint(for: entry.key, among: siblings)
        return failure(at: entry.position, "unknown key \"\(entry.key)\"\(group)\(hint)")
    }

    private static func kind(of node: YAMLNode) -> String {
        switch node.content {
        case .scalar(let text, _): "\"\(text)\""
        case .list: "a list"
        case .map: "a map"
        }
    }

    private func failure(at position: TextPosition, _ message: String) -> ConfigError {
        ConfigError("\(fileName):\(position.line):\(position.column): \(message)")
    }
}
