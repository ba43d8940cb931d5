// From the words of a command line to what they ask for. Nothing is printed and nothing ends here: the program prints the
// text or the failure, and exits with the status that belongs to it.
//
// Exit statuses: 0 done; 1 it could not be done (a configuration that is wrong among them); 2 the command line itself is
// wrong.

internal import PikoBase

/// A command that was understood. Flags' values are not checked yet: the configuration does that.
public struct Invocation: Equatable, Sendable {
    public var command: Command
    /// As many as the command's spec names.
    public var arguments: [String]
    /// In the order of the command line. Names are known ones; a truth flag has "true" or "false", however it was written.
    public var flags: [FlagValue]
    /// The words that selected the command, the program's name first: ["piko", "agent", "http"].
    public var path: [String]
    /// Whether the configuration must have no mistake at all, as for a reload.
    private var isStrict = false

    public init(command: Command, arguments: [String] = [], flags: [FlagValue] = [], path: [String] = []) {
        self.command = command
        self.arguments = arguments
        self.flags = flags
        self.path = path
    }

    /// The same, for a program that runs and has something to go on with when the configuration is wrong.
    public var strictly: Invocation {
        var other = self
        other.isStrict = true
        return other
    }

    /// Whether mistakes that programs of earlier versions started with are no reason not to start.
    package var tolerates: Bool {
        switch command {
        case .serverRun, .agentStart, .agentHTTP, .agentTCP, .forwardStart, .forwardTCP: !isStrict
        default: false
        }
    }

    /// The flags and arguments as words that give the same again.
    public var words: [String] {
        flags.map { "--\($0.name)=\($0.value)" } + (arguments.isEmpty ? [] : ["--"] + arguments)
    }

    /// The configuration file to read, if one is named.
    public var configPath: String? {
        flags.last { $0.name == CommonFlags.configPath.name }.flatMap { $0.value.isEmpty ? nil : $0.value }
    }

    /// Where an agent keeps a copy of the last configuration that worked, if it does.
    public var lastGoodPath: String? {
        flags.last { $0.name == CommonFlags.lastGoodPath.name }.flatMap { $0.value.isEmpty ? nil : $0.value }
    }

    /// The same, with another file to read.
    public func reading(_ path: String) -> Invocation {
        var other = self
        other.flags.removeAll { $0.name == CommonFlags.configPath.name }
        other.flags.append(FlagValue(name: CommonFlags.configPath.name, value: path))
        return other
    }

    /// The program that `piko server upgrade` is to go over to, if one is named.
    public var binary: String? {
        flags.last { $0.name == CommonFlags.binary }.flatMap { $0.value.isEmpty ? nil : $0.value }
    }

    /// Whether a reload must start new workers.
    public var wantsNewWorkers: Bool { flags.last { $0.name == CommonFlags.newWorkers }?.value == "true" }

    /// Whether `piko server drain` takes the drain back.
    public var isOff: Bool { flags.last { $0.name == CommonFlags.off }?.value == "true" }

    /// Whether `piko agent diagnose` asks for no tunnel.
    public var isWithoutRegistration: Bool {
        flags.last { $0.name == CommonFlags.noRegister.name }?.value == "true"
    }

    /// How a diagnosis is printed: "table" or "json".
    public func diagnosisOutput() throws(ConfigError) -> String {
        guard let value = flags.last(where: { $0.name == CommonFlags.output.name })?.value else { return "table" }
        guard ["table", "json"].contains(value) else { throw ConfigError("--output: \"\(value)\" is neither table nor json") }
        return value
    }

    /// The width to fit a listing to. Nil for a pipe and with `--output`, because scripts rely on those layouts.
    package func listingColumns(terminal: Int?) -> Int? { flags.contains { $0.name == CommonFlags.output.name } ? nil : terminal }

    /// Whether environment variables are put into the file.
    public var expandsEnvironment: Bool {
        flags.last { $0.name == CommonFlags.expandEnvironment.name }?.value == "true"
    }
}

/// What a command line asks for.
public enum CommandLineOutcome: Equatable, Sendable {
    /// To do something.
    case run(Invocation)
    /// To print this text (help or the version) on standard output and exit with status 0.
    case show(String)
}

/// Why a command line can't be understood; the program prints the description and exits with status 2.
public struct CommandLineError: Error, Equatable, Sendable, CustomStringConvertible {
    public var message: String
    /// The command whose help tells more: "piko server".
    public var helpCommand: String
    /// Lines that list what could stand in place of an unknown command.
    var choices: [String] = []

    public init(message: String, helpCommand: String) {
        self.message = VisibleText.escaping(message)
        self.helpCommand = helpCommand
    }

    public var description: String { ([message] + choices + ["Run \"\(helpCommand) --help\" for usage."]).joined(separator: "\n") }
}

/// Understands command lines of one tree of commands.
public struct CommandLineParser: Sendable {
    private let root: CommandSpec
    /// The words before the root's own name when the tree is a part of a larger one.
    private let parents: [String]
    private let help: HelpText

    /// A parser for the tree. `parents` are the words that stand before the root in help: ["piko"] for `piko server`.
    /// `columns`: the width of the terminal, if help goes to one.
    public init(_ root: CommandSpec, parents: [String] = [], columns: Int? = nil) {
        help = HelpText(columns: columns)
        self.root = root
        self.parents = parents
    }

    /// Understands the words after the program's name.
    public func parse(_ arguments: [String], home: HomeFolder = HomeFolder()) throws(CommandLineError) -> CommandLineOutcome {
        var words = Words(path: parents + [root.name], command: root, rest: arguments[...], help: help)
        words.wantsHelp = arguments.isEmpty && root.command == nil
        if words.rest.first == "help" && !root.subcommands.isEmpty {
            words.rest.removeFirst()
            words.wantsHelp = true
        }
        while let word = words.rest.popFirst() {
            if words.flagsEnded || !word.hasPrefix("-") || word == "-" {
                try words.take(word)
            } else if word == "--" {
                words.flagsEnded = true
            } else {
                if word == "--version" || word == "-v" { return .show(Commands.versionText) }
                if word == "--help-all" { words.wantsAll = true }
                if ["--help", "-h", "--help-all"].contains(word) { words.wantsHelp = true } else { try words.takeFlag(word) }
            }
        }
        if words.wantsHelp { return .show(help.make(words.command, path: words.path, showsAll: words.wantsAll)) }
        words.expandPaths(home)
        return .run(try words.invocation())
    }
}

/// A command line while it is read.
private struct Words {
    /// The words that selected `command`.
    var path: [String]
    var command: CommandSpec
    /// `command.flags`, once they were needed.
    private var keptFlags: [FlagSpec]?
    var rest: ArraySlice<String>
    var arguments: [String] = []
    var flags: [FlagValue] = []
    var wantsHelp = false
    var wantsAll = false
    var flagsEnded = false
    private let help: HelpText

    init(path: [String], command: CommandSpec, rest: ArraySlice<String>, help: HelpText) {
        self.help = help
        self.path = path
        self.command = command
        self.rest = rest
    }

    func failure(_ message: String) -> CommandLineError {
        CommandLineError(message: message, helpCommand: path.joined(separator: " "))
    }

    /// A word that is not a flag: a subcommand, as long as one can follow, or an argument.
    mutating func take(_ word: String) throws(CommandLineError) {
        if arguments.isEmpty, let subcommand = command.subcommands.first(where: { $0.name == word }) {
            // A flag that came before the subcommand's name must be one of the subcommand's.
            (command, keptFlags) = (subcommand, nil)
            path.append(word)
            return
        }
        arguments.append(word)
        if command.command?.wrapsCommand == true {
            flagsEnded = true
            return
        }
        let repeats = command.arguments.last?.name.hasSuffix("...") == true
        if arguments.count > command.arguments.count && !repeats && !wantsHelp { throw tooManyArguments() }
    }

    private func tooManyArguments() -> CommandLineError {
        let names = command.subcommands.map(\.name)
        if !names.isEmpty && (command.arguments.isEmpty || NearestName.find(arguments[0], among: names) != nil) {
            return unknownCommand(arguments[0])
        }
        return failure("unexpected argument \"\(withoutUser(arguments[arguments.count - 1]))\"; \(expectation)")
    }

    private func unknownCommand(_ word: String) -> CommandLineError {
        let names = command.subcommands.map(\.name)
        let habit = Habits.hint(forCommand: word, path: path, among: names).map { "; " + $0 }
        var error = failure("unknown command \"\(word)\"" + (habit ?? NearestName.hint(for: word, among: names)))
        error.choices = ["Commands:"] + help.wrap(names.joined(separator: ", "), indent: 2)
        return error
    }

    private func unknownFlag(_ word: String) -> CommandLineError {
        let names = knownFlags.map(\.name)
        let habit = Habits.hint(forFlag: word, among: names).map { "; " + $0 }
        let name = String(word.drop { $0 == "-" })
        return failure("unknown flag \"\(word)\"" + (habit ?? NearestName.hint(for: name, among: names, prefix: "--")))
    }

    /// The long form of `--json`, `-o`, `-o=FORMAT` and `-oFORMAT`, where `--output` exists.
    private func outputFlag(for word: String) -> String? {
        guard word == "--json" || word.hasPrefix("-o") && !word.hasPrefix("-out") else { return nil }
        guard knownFlags.contains(where: { $0.name == CommonFlags.output.name }) else { return nil }
        if word == "--json" { return "--output=json" }
        return word == "-o" ? "--output" : "--output=\(word.dropFirst(word.hasPrefix("-o=") ? 3 : 2))"
    }

    private var expectation: String {
        let names = command.arguments.map(\.name).joined(separator: " ")
        return "\(path.joined(separator: " ")) takes \(names.isEmpty ? "no arguments" : names)"
    }

    /// `--name`, `--name=value` or `--name value`.
    mutating func takeFlag(_ word: String) throws(CommandLineError) {
        let word = outputFlag(for: word) ?? word
        if !word.hasPrefix("--") { throw unknownFlag(word) }
        let body = word.dropFirst(2)
        let name = String(body.prefix { $0 != "=" })
        let attached = body.utf8.count > name.utf8.count ? String(body.dropFirst(name.count + 1)) : nil
        guard let flag = ownFlag(name) ?? knownFlags.first(where: { $0.name == name }) else {
            throw unknownFlag("--" + name)
        }
        if flag.isTruth {
            let value = attached ?? "true"
            guard let truth = try? Bool(settingText: value) else {
                throw failure("--\(name): \"\(value)\" is neither true nor false")
            }
            flags.append(FlagValue(name: name, value: truth.settingText))
        } else if let value = attached ?? rest.popFirst() {
            if flag.name == CommonFlags.output.name, flag.placeholder == CommonFlags.output.placeholder, !["table", "json"].contains(value) {
                throw failure("--output: \"\(value)\" is neither table nor json")
            }
            flags.append(FlagValue(name: name, value: value))
        } else {
            throw failure("--\(name) needs a value (\(flag.placeholder))")
        }
    }

    private mutating func ownFlag(_ name: String) -> FlagSpec? {
        if keptFlags == nil { keptFlags = command.flags }
        return keptFlags?.first { $0.name == name }
    }

    /// The flags of the command and, while a subcommand can still follow, of those below it.
    private var knownFlags: [FlagSpec] {
        var flags = command.flags
        var below = arguments.isEmpty ? command.subcommands[...] : []
        while let next = below.popFirst() {
            flags += next.flags
            below += next.subcommands
        }
        return flags
    }

    mutating func expandPaths(_ home: HomeFolder) {
        for (index, flag) in flags.enumerated() {
            if let spec = ownFlag(flag.name) { flags[index].value = home.expanding(flag.value, of: spec) }
        }
        if command.command?.wrapsCommand == true { return }
        // Only an address can start with "unix:", and its position depends on whether the endpoint is omitted.
        arguments = arguments.map { home.expanding($0, name: "", placeholder: ServiceAddress.placeholder) }
    }

    mutating func invocation() throws(CommandLineError) -> Invocation {
        guard let action = command.command else {
            let names = command.subcommands.map(\.name)
            throw failure("\(path.joined(separator: " ")) needs a command: \(names.joined(separator: ", "))")
        }
        let isStdio = action == .connect ? ConnectCommand.usesStdio(flags) : flags.contains { $0.name == ForwardConfig.stdioFlag.name }
        let needed = !isStdio ? command.arguments.count(where: { !$0.isOptional }) : action == .connect ? 1 : 0
        if isStdio, let extra = arguments.dropFirst(needed).first { throw failure("unexpected argument \"\(extra)\"; --stdio takes only the endpoint") }
        if arguments.count < needed, !command.omitsEndpoint(arguments) {
            if let first = arguments.first, NearestName.find(first, among: command.subcommands.map(\.name)) != nil {
                throw unknownCommand(first)
            }
            let missing = command.arguments[arguments.count].name
            throw failure("\(missing) is missing; \(expectation)")
        }
        for (argument, spec) in zip(arguments, command.arguments) where !spec.values.isEmpty && !spec.values.contains(argument) {
            let hint = NearestName.hint(for: argument, among: spec.values)
            throw failure("\(spec.name): \"\(argument)\" is none of \(spec.values.joined(separator: ", "))\(hint)")
        }
        for flag in flags where ownFlag(flag.name) == nil {
            throw failure("\(path.joined(separator: " ")) has no flag \"--\(flag.name)\"")
        }
        // An empty one is most likely a variable that is not set, and would mean everybody.
        if let empty = flags.first(where: { command.needsOneOf.contains($0.name) && $0.value.isEmpty }) { throw failure("--\(empty.name): is empty") }
        if !command.needsOneOf.isEmpty, !flags.contains(where: { command.needsOneOf.contains($0.name) }) {
            throw failure("\(path.joined(separator: " ")) needs one of \(command.needsOneOf.map { "--\($0)" }.joined(separator: ", "))")
        }
        return Invocation(command: action, arguments: arguments, flags: flags, path: path)
    }
}
