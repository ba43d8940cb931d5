// `~/` at the start of a path. A shell expands it in some places only: not in files, not after `--flag=`, and not in a systemd unit.

/// Replaces `~/` with the folder that `HOME` names. Without `HOME`, paths stay as they are written.
public struct HomeFolder: Sendable {
    private let path: String?

    public init(_ environment: [String: String] = [:]) {
        path = environment["HOME"].flatMap { $0.hasPrefix("/") ? $0 : nil }.map { $0.hasSuffix("/") ? String($0.dropLast()) : $0 }
    }

    /// Expands the paths in one value. `name` and `placeholder` describe its key, flag or argument, and so tell where it has paths.
    func expanding(_ value: String, name: String, placeholder: String) -> String {
        switch placeholder {
        case "FILE", "FOLDER": expanding(value)
        // A health check's path belongs to a URL.
        case "PATH" where !name.hasSuffix("health.path"): expanding(value)
        case "CERT:KEY": value.split(separator: ":", omittingEmptySubsequences: false).map { expanding(String($0)) }.joined(separator: ":")
        case "ADDR" where value.hasPrefix("unix:"): "unix:" + expanding(String(value.dropFirst("unix:".count)))
        default: value
        }
    }

    /// The same for a flag. A list's flag may hold several values.
    func expanding(_ value: String, of flag: FlagSpec) -> String {
        let items = flag.isList ? value.split(separator: ",", omittingEmptySubsequences: false).map(String.init) : [value]
        return items.map { expanding($0, name: flag.name, placeholder: flag.placeholder) }.joined(separator: ",")
    }

    private func expanding(_ text: String) -> String {
        guard let path, text.hasPrefix("~/") else { return text }
        return path + text.dropFirst()
    }
}
