// The configuration file that `piko server setup` writes: its flags as YAML.

import PikoConfig
import PikoServerSettings

/// Turns a server's flags into a file.
enum SetupFile {
    /// `folder`: where relative paths begin.
    static func text(_ invocation: Invocation, folder: String) -> String {
        var lines = [
            "# Written by piko server setup. piko-server.yaml(5) lists all keys. After a change:", "#",
            "#   piko server check --config.path /etc/piko/server.yaml", "#   systemctl reload piko-server", "",
        ]
        var section: [Substring] = []
        let settings = ServerConfig.schema.settings.map { (keys: $0.path.split(separator: "."), setting: $0) }
        for (keys, setting) in settings.sorted(by: { $0.keys.lexicographicallyPrecedes($1.keys) }) {
            let values = invocation.flags.filter { $0.name == setting.flag }.map(\.value)
            guard let last = values.last else { continue }
            let shared = zip(section, keys.dropLast()).prefix { $0 == $1 }.count
            section = keys.dropLast()
            for depth in shared..<section.count { lines.append(indent(depth) + section[depth] + ":") }
            func item(_ text: String) -> String { quoted(absolute(text, setting.traits, folder)) }
            let value: String =
                switch setting.form {
                case .list: "[" + values.flatMap(ServerConfig.splitList).map(item).joined(separator: ", ") + "]"
                case .scalar(mayBeQuoted: true): item(last)
                case .scalar, .truth: last
                }
            lines.append("\(indent(section.count))\(keys[keys.count - 1]): \(value)")
        }
        // A server refuses a file that has only comments.
        if lines.last == "" { lines.append("{}") }
        return lines.joined(separator: "\n") + "\n"
    }

    private static func indent(_ depth: Int) -> String { String(repeating: "  ", count: depth) }

    private static func absolute(_ text: String, _ traits: SettingTraits, _ folder: String) -> String {
        if traits.contains(.filePair) {
            return text.split(separator: ":").map { absolute(String($0), .file, folder) }.joined(separator: ":")
        }
        return traits.isPath && !text.isEmpty && !text.hasPrefix("/") ? "\(folder)/\(text)" : text
    }

    private static func quoted(_ text: String) -> String {
        let escapes: [Unicode.Scalar: String] = ["\"": "\\\"", "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t"]
        return "\"" + text.unicodeScalars.map { escapes[$0] ?? String($0) }.joined() + "\""
    }
}
