// `--json` for the commands that set a machine up: one object that says whether the command has changed something.

import PikoConfig
import PikoHelpers
import PikoJSON

/// Chooses between a command's lines and its JSON.
struct ChangeOutput {
    static let flag = FlagSpec(
        name: CommonFlags.output.name, placeholder: CommonFlags.output.placeholder, defaultText: "table",
        help: "With json, the field changed says whether the command has changed something.")

    let isJSON: Bool

    init(_ invocation: Invocation) { isJSON = (try? invocation.diagnosisOutput()) == "json" }

    /// Prints lines for people. They go to standard error if standard output is for JSON.
    func say(_ lines: String) {
        if isJSON { Output.complain(lines) } else { _ = Output.print(lines) }
    }

    /// What the command prints last. With JSON, it says the lines first.
    func result(_ lines: String, changed: Bool, _ fields: JSONValue = .null) -> String {
        guard isJSON else { return lines }
        say(lines)
        return Self.json(changed: changed, fields)
    }

    static func json(changed: Bool, _ fields: JSONValue) -> String {
        fields.updating(fields: ["changed": .bool(changed)]).documentText + "\n"
    }
}
