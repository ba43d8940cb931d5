// The help of one command, laid out for a terminal of at most 96 columns.

import PikoText

/// Lays out help.
struct HelpText {
    private static let columnsMax = 96

    private let lineWidth: Int

    /// `columns`: the terminal's width; nil for a pipe.
    init(columns: Int?) { lineWidth = min(columns ?? .max, Self.columnsMax) }

    /// The help of the command that the words `path` select.
    func make(_ command: CommandSpec, path: [String], showsAll: Bool) -> String {
        let name = path.joined(separator: " ")
        var lines = wrap(command.summary, indent: 0) + [""]
        for paragraph in command.details.pieces(between: "\n\n") {
            lines += wrap(String(paragraph), indent: 0) + [""]
        }
        if !command.firstSteps.isEmpty { lines += ["Get started:"] + steps(command.firstSteps) + [""] }
        lines += usage(command, name: name)
        lines += subcommands(command, showsAll: showsAll)
        if !command.arguments.isEmpty {
            lines += ["", "Arguments:"] + columns(command.arguments.map { ($0.name, $0.help) })
        }
        if !command.examples.isEmpty {
            lines += ["", "Examples:"] + command.examples.flatMap(example)
        }
        let hidesFlags = !showsAll && !(command.briefFlags.isEmpty && command.commonFlags.isEmpty)
        if hidesFlags, !command.briefFlags.isEmpty {
            lines += ["", "Flags:"] + columns(command.briefFlags.map { ($0.name, $0.help) })
        } else {
            for group in command.helpGroups.prefix(hidesFlags ? 1 : .max) { lines += ["", "\(group.title):"] + group.flags.flatMap(flag) }
            if showsAll, !command.commonFlags.isEmpty { lines += ["", "Flags of all commands:"] }
            lines += columns([("-h, --help", "Show help."), ("-v, --version", "Show the version.")])
            if hidesFlags || !command.subcommands.isEmpty { lines.append("") }
        }
        if !command.subcommands.isEmpty { lines += wrap("Run \"\(name) COMMAND --help\" for more about a command.", indent: 0) }
        if hidesFlags || !showsAll && command.subcommands.contains(where: { $0.group == .rare }) {
            lines += wrap("Run \"\(name) --help-all\" for all \(hidesFlags ? "flags" : "commands").", indent: 0)
        }
        return lines.joined(separator: "\n") + "\n"
    }

    private func example(_ example: ExampleSpec) -> [String] { wrap(example.help, indent: 2, prefix: "# ") + ["  " + example.line] }

    /// The comments stand beside the commands if they all fit there.
    private func steps(_ steps: [ExampleSpec]) -> [String] {
        let lines = columns(steps.map { ($0.line, "# " + $0.help) })
        return lines.count == steps.count ? lines : steps.flatMap(example)
    }

    private func subcommands(_ command: CommandSpec, showsAll: Bool) -> [String] {
        let width = command.subcommands.reduce(0) { max($0, $1.name.count) }
        var lines: [String] = []
        for group in CommandGroup.allCases {
            let members = command.subcommands.filter { $0.group == group }
            if members.isEmpty { continue }
            lines += ["", group.rawValue + ":"]
            if group == .rare, !showsAll {
                lines += wrap(members.map(\.name).joined(separator: ", "), indent: 2)
            } else {
                lines += columns(members.map { ($0.name, $0.summary) }, widthMin: width)
            }
        }
        return lines
    }

    private func usage(_ command: CommandSpec, name: String) -> [String] {
        var lines = ["Usage:"]
        if command.command != nil {
            var arguments = command.arguments.map { $0.isOptional ? "[\($0.name)]" : $0.name }
            if arguments.count == 2, !command.briefFlags.isEmpty, command.omitsEndpoint([""]) { arguments[0] = "[\(arguments[0])]" }
            lines.append(([("  " + name)] + arguments + ["[flags]"]).joined(separator: " "))
        }
        if !command.subcommands.isEmpty { lines.append("  \(name) COMMAND") }
        return lines
    }

    private func flag(_ flag: FlagSpec) -> [String] {
        let value = flag.isTruth ? "" : " " + flag.placeholder
        let repeats = flag.isList ? " Separate values with commas, or repeat the flag." : ""
        let fallback = flag.defaultText.isEmpty ? "" : " (default\u{A0}\(flag.defaultText))"
        let short = flag.name == CommonFlags.output.name ? " Short forms: -o\u{A0}FORMAT and --json." : ""
        return ["  --\(flag.name)\(value)"] + wrap(flag.help + repeats + short + fallback, indent: 6)
    }

    /// Names in a column of their own, the text beside them.
    private func columns(_ rows: [(String, String)], widthMin: Int = 0) -> [String] {
        let width = rows.reduce(widthMin) { max($0, $1.0.count) }
        return rows.flatMap { row in
            let name = row.0 + String(repeating: " ", count: width - row.0.count)
            var lines = wrap(row.1, indent: width + 4)
            lines[0] = "  \(name)  " + lines[0].dropFirst(width + 4)
            return lines
        }
    }

    /// The text's words in lines that start with `indent` spaces; at least one line. A no-break space joins two words.
    func wrap(_ text: String, indent: Int, prefix: String = "") -> [String] {
        let margin = String(repeating: " ", count: indent) + prefix
        let words = text.split { $0 == " " || $0 == "\n" }.map { $0.replacing("\u{A0}", with: " ") }
        return TextLayout.fill(words, columns: lineWidth - margin.count).map { margin + $0 }
    }
}

extension CommandSpec {
    /// The command whose help lists all flags of a command that has `briefFlags`.
    package var longForm: String { command == .serverSetup ? "piko server" : command == .connect ? "piko forward" : "piko agent \(name)" }
}
