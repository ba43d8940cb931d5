// What the commands that use the API share: their common flags, and how they print answers.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoReactor
import PikoText
import PikoWire

/// One run of such a command.
struct ManageCommand {
    let invocation: Invocation
    let client: APIClient
    private var chosenFormat: OutputFormat?

    static let output = FlagSpec(
        name: "output", placeholder: "table|json|yaml|csv", help: "By default, a terminal gets a table and a pipe gets JSON.")
    static let note = FlagSpec(name: "note", placeholder: "TEXT", help: "A remark for other operators.")
    static let dryRun = FlagSpec(name: "dry-run", placeholder: "BOOL", isTruth: true, help: "Only say who would gain or lose access.")
    static let listFlags = [
        FlagSpec(name: "search", placeholder: "TEXT", help: "Only those with this text in their name, note or hosts."),
        FlagSpec(name: "state", placeholder: "STATE", help: "Only those in this state, such as online, offline or suspended."),
    ]

    static func expires(_ what: String, _ usual: String) -> FlagSpec {
        FlagSpec(name: "expires", placeholder: "DURATION", defaultText: usual, help: "How long the \(what) is valid. 0 means for ever.")
    }

    /// The flags that a request's fields declare.
    static func flags(of request: (some RequestDocument).Type) -> [FlagSpec] { request.fields.compactMap(flag) }

    private static func flag(of field: Field) -> FlagSpec? {
        guard let words = field.flag?.split(separator: " ").map(String.init) else { return nil }
        return FlagSpec(
            name: words[0], placeholder: words[1], isTruth: field.type == Bool.self, isList: field.type == [String].self, help: field.help)
    }

    static func spec(
        _ name: String, _ summary: String, _ details: String, arguments: [ArgumentSpec] = [], flags: [FlagSpec] = [],
        needsFlag: Bool = false, otherFlags: [FlagSpec] = [], isLocal: Bool = false, output: FlagSpec = output,
        _ examples: ExampleSpec...
    ) -> CommandSpec {
        CommandSpec(
            name: name, summary: summary, details: details, command: .manage, arguments: arguments,
            flags: flags + otherFlags + [output] + (isLocal ? [] : APIClient.remoteFlags) + ServerCommands.controlFlags,
            commonFlags: (flags + otherFlags).map(\.name) + [output.name] + (isLocal ? [] : ["server.url"]) + ["server.control-socket"],
            needsOneOf: needsFlag ? flags.map(\.name) : [], examples: examples)
    }

    /// Returns the exit status.
    static func run(_ invocation: Invocation) throws(CommandFailure) -> Int32 {
        var command = ManageCommand(invocation: invocation, client: try APIClient(invocation))
        if !command.wantsLoginVariable { command.chosenFormat = try command.value("output") }
        if invocation.arguments.first?.isEmpty == true {
            let words = invocation.path.dropFirst().joined(separator: " ")
            throw CommandFailure("piko: the argument after \"\(words)\" is empty; if it is a shell variable, check that it is set")
        }
        switch invocation.path.dropLast().last {
        case _ where command.verb == "explain": return try RuleCommands.explain(command)
        case _ where command.verb == "events": return try EventsCommand.run(command)
        case "server" where command.verb == "export": return try ExportCommand.run(command)
        case "rules": return try RuleCommands.run(command)
        case "fleet": return try FleetCommands.run(command)
        case "token": return try TokenRevocation.run(command)
        case "users": return try UserCommands.run(command)
        case "nodes": return try NodeCommands.run(command)
        case "tenants": return try TenantCommands.run(command)
        default: return try AdminKeyCommands.run(command)
        }
    }

    // MARK: The command line

    var verb: String { invocation.path.last ?? "" }
    var name: String { invocation.arguments.first ?? "" }

    /// Whether this is `piko users invite`, `put` or `reset` with `--output env`.
    var wantsLoginVariable: Bool {
        invocation.path.contains("users") && ["invite", "put", "reset"].contains(verb) && text("output")?.string == InviteLine.format
    }

    func path(in collection: String) -> String { collection + "/" + PercentText.encode(name) }

    func text(_ flag: String) -> JSONValue? { invocation.flags.last { $0.name == flag }.map { .string($0.value) } }

    func value<Value: SettingValue>(_ flag: String) throws(CommandFailure) -> Value? {
        guard let text = text(flag)?.string else { return nil }
        do throws(SettingError) {
            return try Value(settingText: text)
        } catch {
            throw CommandFailure("piko: --\(flag): \"\(VisibleText.escaping(text))\" \(error.message)")
        }
    }

    /// Nil if the flag is missing. An empty value gives an empty list.
    func list(_ flag: String) -> JSONValue? {
        let values = invocation.flags.filter { $0.name == flag }.map(\.value)
        return values.isEmpty ? nil : JSONValue(strings: values.flatMap { $0.split { $0 == "," || $0 == " " } }.map(String.init))
    }

    /// An empty variable in a script must not change what a command means.
    func refuseEmpty(_ flag: String) throws(CommandFailure) {
        if list(flag) == .array([]) { throw CommandFailure("piko: --\(flag): is empty; give it a value, or leave it out") }
    }

    /// The request that its fields' flags give. It gets the checks that the server would make.
    func request<Request: RequestDocument>(_ type: Request.Type, with arguments: [JSONMember] = []) throws(CommandFailure) -> Request {
        var members = arguments
        for field in type.fields {
            guard let flag = Self.flag(of: field), var given = flag.isList ? list(flag.name) : text(flag.name) else { continue }
            if field.type == Int.self, let number: Int = try value(flag.name) { given = number.json }
            if flag.isTruth, let truth: Bool = try value(flag.name) { given = truth.json }
            members.append(JSONMember(field.name, given))
        }
        do throws(Refusal) {
            return try Request(checking: .object(members))
        } catch {
            throw CommandFailure("piko: \(error.message)")
        }
    }

    /// `--expires`. Without it and without `usual`, the server chooses.
    func lifetime(usual: Duration? = nil) throws(CommandFailure) -> Lifetime {
        var lifetime = Lifetime()
        guard let time: Duration = try value("expires") ?? usual else { return lifetime }
        if time < .zero { throw CommandFailure("piko: --expires: must not be negative") }
        lifetime.seconds = time == .zero ? 0 : max(1, Int(clamping: time.components.seconds))
        return lifetime
    }

    /// Makes a change, or tries it with `--dry-run`, and prints the answer.
    func change(
        _ method: Method, _ path: String, _ body: JSONValue? = nil, hint: (JSONValue) -> String? = { _ in nil },
        saying sentence: (JSONValue) -> String
    )
        throws(CommandFailure) -> Int32
    {
        let isDryRun: Bool = try value(Self.dryRun.name) ?? false
        var answer = try client.call(method, isDryRun ? path + "/dry-run" : path, body)
        // A removal that succeeds is always a change.
        if Receipt(answer).isChanged == nil { answer = answer.updating(fields: ["changed": .bool(true)]) }
        return print(answer, saying: isDryRun ? "This was a dry run; nothing has changed." : sentence(answer), hint: hint(answer))
    }

    // MARK: Output

    var format: OutputFormat { chosenFormat ?? (ProgramEnvironment.isTerminal(1) ? .table : .json) }

    var listingColumns: Int? { invocation.listingColumns(terminal: ControllingTerminal.outputColumns) }

    /// Prints a whole collection. A table has only the columns, from each item's `tableRow`. `listing` ranks them for a terminal.
    func printList(
        _ collection: String, columns: [String], listing: Listing, ifEmpty hint: String, tableRow: (JSONValue) -> JSONValue = { $0 }
    ) throws(CommandFailure) -> Int32 {
        let query = Self.listFlags.compactMap { flag in text(flag.name)?.string.map { (flag.name, $0) } }
        let items = try client.list(collection, query)
        return print(
            rows: format == .table ? items.map(tableRow) : items, columns: columns, listing: listing,
            ifEmpty: query.isEmpty ? hint : "Nothing matches.")
    }

    func print(rows: [JSONValue], columns: [String], listing: Listing, ifEmpty hint: String) -> Int32 {
        var rows = rows
        if format == .table {
            if rows.isEmpty { return finish(Listing.wrapped(hint, columns: listingColumns) + "\n") }
            rows = rows.map { row in .object(columns.map { JSONMember($0, row[$0] ?? .null) }) }
            if let listingColumns { return finish(listing.text(.array(rows), columns: listingColumns)) }
        }
        return finish(StatusCommand.text(of: .array(format == .table || format == .csv ? rows.map(Self.flat) : rows), format))
    }

    /// Prints one object, or for a terminal the sentence, the report of a change and the hint.
    func print(_ answer: JSONValue, saying sentence: String? = nil, hint: String? = nil) -> Int32 {
        let answer = chosenFormat == .json ? answer : .object(answer.allMembers.filter { $0.name != "changed" })
        guard format == .table else { return finish(StatusCommand.text(of: answer, format), answer) }
        let nodes = Receipt(answer).nodes?.confirmed ?? []
        let shown = answer.allMembers.filter { !["nodes", "warnings", "revision"].contains($0.name) && $0.value != .null }
        var text = sentence.map { Listing.wrapped($0, columns: listingColumns) + "\n" } ?? StatusCommand.text(of: .object(shown), .yaml)
        for line in Receipt(answer).report?.lines ?? [] { text += VisibleText.escaping(line) + "\n" }
        if let hint { text += hint + "\n" }
        return finish(text + (nodes.count > 1 ? "These nodes have the change: \(HostNames(client).list(nodes)).\n" : ""), answer)
    }

    /// Prints only the secret, so that a script can keep it. The explanation goes to standard error.
    func print(secret: String?, of answer: JSONValue, _ explanation: String) -> Int32 {
        if chosenFormat ?? .table != .table { return print(answer) }
        Output.complain(explanation + "\n")
        return finish(secret.map { $0 + "\n" } ?? "", answer)
    }

    static func validity(_ expiry: DateTime?) -> String { expiry.map { "until \($0.text)" } ?? "with no expiry" }

    private func finish(_ text: String, _ answer: JSONValue = .null) -> Int32 {
        guard Output.print(text) else { return 1 }
        let receipt = Receipt(answer)
        for warning in receipt.warnings ?? [] { Output.complain("warning: \(VisibleText.escaping(warning))\n") }
        for node in (receipt.nodes?.unreachable ?? []).map(HostNames(client).label) {
            Output.complain("warning: node \(VisibleText.escaping(node)) is unreachable; it gets the change when it returns\n")
        }
        guard let failure = receipt.nodes?.failure else { return 0 }
        Output.complain("piko: \(VisibleText.escaping(failure))\n")
        return 1
    }

    /// The row with each list as one cell.
    private static func flat(_ row: JSONValue) -> JSONValue {
        let cells = row.allMembers.map {
            JSONMember($0.name, $0.value.array == nil ? $0.value : .string($0.value.allStrings.joined(separator: " ")))
        }
        return JSONValue.object(cells).visible
    }
}
