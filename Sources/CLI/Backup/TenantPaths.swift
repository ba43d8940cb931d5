// Rewrites the paths of key files in a tenant's file, so that it works on another machine. Pure.

import PikoConfig

/// Works on YAML, because a backup also keeps a tenant's file that has a mistake.
enum TenantPaths {
    private static let scheme = "file://"

    /// Also puts in the values of variables, unless `environment` is nil. A file that needs no change keeps its comments.
    static func rewrite(_ bytes: [UInt8], environment: [String: String]? = nil, _ map: (String) -> String) -> [UInt8] {
        var file = ConfigFile(name: "", bytes: bytes).normalised
        let plain = file.bytes
        if let environment, let expanded = try? EnvironmentExpansion.expand(file, environment: environment) { file = expanded }
        let text = file.bytes
        guard let root = try? YAML.read(text.span, variables: file.variables, limits: YAMLLimits()) else { return bytes }
        let changed = rewrite(root, key: "", map)
        let isUnchanged = changed == root && text == plain
        return isUnchanged ? bytes : Array(YAML.write(changed).utf8)
    }

    private static func rewrite(_ node: YAMLNode, key: String, _ map: (String) -> String) -> YAMLNode {
        var node = node
        switch node.content {
        case .list(let items): node.content = .list(items.map { rewrite($0, key: key, map) })
        case .map(var entries):
            for (index, entry) in entries.enumerated() { entries[index].value = rewrite(entry.value, key: "\(key).\(entry.key)", map) }
            node.content = .map(entries)
        case .scalar(let text, _):
            guard key.hasPrefix(".auth.") || key.hasPrefix(".proxy_auth."), !node.isNull, !text.isEmpty else { break }
            if key.hasSuffix("_file") || key.hasSuffix("_files") { node.content = .scalar(text: map(text), isQuoted: true) }
            guard key.hasSuffix(".jwks.endpoint"), text.hasPrefix(scheme) else { break }
            node.content = .scalar(text: scheme + map(String(text.dropFirst(scheme.count))), isQuoted: true)
        }
        return node
    }
}
