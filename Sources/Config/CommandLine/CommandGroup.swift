// The headings under which help lists a command's subcommands.

/// In the order of help. The raw value is the heading.
public enum CommandGroup: String, CaseIterable, Sendable {
    case share = "Share and reach services"
    case setUp = "Set up"
    case access = "Manage access"
    case inspect = "Inspect"
    case operate = "Operate"
    case general = "Commands"
    /// `--help` only names these commands. `--help-all` describes them.
    case rare = "More commands"
}

extension CommandSpec {
    /// The same command, listed under that heading.
    public func listed(under group: CommandGroup) -> CommandSpec {
        var spec = self
        spec.group = group
        return spec
    }
}
