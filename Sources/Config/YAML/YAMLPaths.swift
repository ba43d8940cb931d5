// Finds the values of a file by the paths that messages use, such as "proxy.ports.0.access.allow".

extension YAMLNode {
    /// A value below the root, and where its key or its dash stands.
    struct Descendant {
        let path: String
        let position: TextPosition
        let value: YAMLNode
    }

    /// Visits all values below this one, in the order of the text.
    func forEachDescendant(prefix: String = "", _ visit: (Descendant) -> Void) {
        let children: [Descendant] =
            switch content {
            case .scalar: []
            case .map(let entries): entries.map { Descendant(path: prefix + $0.key, position: $0.position, value: $0.value) }
            case .list(let items): items.enumerated().map { Descendant(path: "\(prefix)\($0)", position: $1.position, value: $1) }
            }
        for child in children {
            visit(child)
            child.value.forEachDescendant(prefix: child.path + ".", visit)
        }
    }
}

extension ConfigFile {
    /// "FILE:LINE:COLUMN: MESSAGE" if the message begins with a key of this file. `environment`: values for variables, or nil.
    package func placing(_ message: String, environment: [String: String]?) -> String? {
        let file = environment.flatMap { try? EnvironmentExpansion.expand(normalised, environment: $0) } ?? normalised
        let bytes = file.bytes
        guard let root = try? YAML.read(bytes.span, variables: file.variables, limits: limits) else { return nil }
        let key = message.prefix { $0 != ":" }
        var found: TextPosition?
        root.forEachDescendant { if $0.path == key { found = $0.position } }
        return found.map { "\(name):\($0.line):\($0.column): \(message)" }
    }
}
