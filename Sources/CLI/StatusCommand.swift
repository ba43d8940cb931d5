// `piko server status …`: asks a server for a report and prints it, as YAML, JSON or a table.
internal import Glibc
internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoHelpers
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry
internal import PikoText
internal import PikoWire

enum StatusCommand {
    /// Asks what the command is about, and prints the answer as it is wanted.
    static func run(_ invocation: Invocation) throws(CommandFailure) -> String {
        let given = try ConfigurationFile.load(StatusConfig.self, invocation, environment: ProgramEnvironment.variables)
        var config = try ServerChoice.resolve(given, invocation)
        if !config.isOutputChosen, ProgramEnvironment.isTerminal(1) { config.output = .table }
        let path = try path(of: invocation)
        if config.watch > .zero { return try StatusWatch.run(invocation.command, path, config) }
        do throws(CommandFailure) {
            var warnings = ""
            let value = try answer(invocation.command, path, config, warnings: &warnings)
            if !warnings.isEmpty { Output.complain(Listing.wrapped(warnings, columns: config.listingColumns)) }
            return screen(of: value, config, invocation.command)
        } catch {
            throw CommandFailure("piko: \(config.controlSocket ?? config.url.settingText): \(error.message)\(config.adviceOnDefaultPort)")
        }
    }

    /// What the command prints. `warnings`: lines for standard error.
    static func answer(_ command: Command, _ path: String, _ config: StatusConfig, warnings: inout String) throws(CommandFailure) -> JSONValue {
        if command == .serverStatusClusterSummary { return try ClusterSummary.ask(config) }
        if command == .serverStatus { return try StatusOverview.ask(config) }
        if command == .serverUsage { return try UsageCommand.ask(config, warnings: &warnings) }
        if command == .serverStatusEndpoints { return try HealthCommands.endpoints(config, warnings: &warnings) }
        if command == .serverStatusProblems { return .array(try HealthCommands.problems(config).problems) }
        if command == .serverStatusFailures { return try HealthCommands.failures(config, warnings: &warnings) }
        return select(try get(path, config), config)
    }

    private static func path(of invocation: Invocation) throws(CommandFailure) -> String {
        switch invocation.command {
        case .serverStatusClusterNodes: return "/status/cluster/nodes"
        case .serverStatusClusterNode: return "/status/cluster/nodes/\(try name(invocation.arguments[0]))"
        case .serverStatusRoutes: return "/status/routes"
        case .serverStatusGossipNodes: return "/status/gossip/nodes"
        case .serverStatusGossipNode: return "/status/gossip/nodes/\(try name(invocation.arguments[0]))"
        case .serverStatusEndpoints: return HealthCommands.endpointsPath
        case .serverStatusFailures: return HealthCommands.failuresPath
        case .serverStatusProblems: return HealthCommands.problemsPath
        case .serverStatusNode: return "/status/node"
        case .serverStatusWorkers: return "/status/workers"
        case .serverStatusPorts: return "/status/ports"
        case .serverStatusUpstreamTunnels: return "/status/upstream/tunnels"
        case .serverStatusUpstreamTraffic: return "/status/upstream/traffic"
        case .serverStatusClusterSummary: return "/status/cluster/nodes"
        case .serverUsage: return "/status/usage"
        default: return "/status/upstream/endpoints"
        }
    }

    private static func name(_ text: String) throws(CommandFailure) -> String {
        let isPlain = !text.isEmpty && text.utf8.allSatisfy { ASCII.isAlphanumeric($0, or: "-._") }
        if !isPlain { throw CommandFailure("piko: \"\(text)\" is not a node's name") }
        return text
    }

    /// The nodes of the wanted status, by name.
    static func select(_ answer: JSONValue, _ config: StatusConfig) -> JSONValue {
        guard case .array(let nodes) = answer, nodes.allSatisfy({ $0["id"] != nil }) else { return answer }
        return .array(
            nodes.filter { config.status.isEmpty || $0["status"]?.string == config.status }
                .sorted { ($0["id"]?.string ?? "").utf8.lexicographicallyPrecedes(($1["id"]?.string ?? "").utf8) })
    }

    /// The command's listing at a terminal, and otherwise the chosen format.
    static func screen(of answer: JSONValue, _ config: StatusConfig, _ command: Command) -> String {
        if let columns = config.listingColumns, let listing = Listing.of(command) { return listing.text(answer, columns: columns) }
        return Listing.wrapped(text(of: answer, config.output, command), columns: config.listingColumns)
    }

    static func text(of answer: JSONValue, _ format: OutputFormat, _ command: Command? = nil) -> String {
        switch format {
        case .yaml:
            // Endpoints are sorted by name; what a node is has an order of its own.
            return YAML.write(JSONAsYAML.convert(answer, isSorted: answer.isOfNumbers))
        case .original:
            let isOfNodes = answer.array?.allSatisfy { $0["id"] != nil } ?? false
            return text(of: isOfNodes ? .object([JSONMember("nodes", answer)]) : answer, .yaml)
        case .json: return answer.documentText + "\n"
        case .csv: return StatusCSV.write(command.flatMap { StatusCSV.rows(of: answer, $0) } ?? answer)
        case .table where command == .serverStatusProblems && answer == .array([]): return "no problems\n"
        case .table where command == .serverStatus: return StatusOverview.text(answer)
        case .table: return StatusTable.write(answer, keys: "endpoint")
        }
    }

    /// The settings of TLS; nil: none is wanted.
    static func secure(_ config: StatusConfig) throws(CommandFailure) -> TLSContext? {
        guard config.url.isSecure else { return nil }
        do {
            let context = try TLSClientFiles("server.tls", config.tls).read(FileContents.read).context()
            context.configuredName = config.tls.serverName
            return context
        } catch {
            throw CommandFailure("\(error)")
        }
    }

    /// What a 404 means: another node was asked for, or about, or this is another server.
    private static func notFound(_ path: String, _ config: StatusConfig) -> CommandFailure {
        let prefixes = ["/status/cluster/nodes/", "/status/gossip/nodes/"]
        let asked = prefixes.first { path.hasPrefix($0) }.map { String(path.dropFirst($0.count)) }
        guard let node = config.forward.isEmpty ? asked : config.forward else {
            return CommandFailure("status 404: this is not the admin port of a server (8002 by default)")
        }
        let isNew = [HealthCommands.endpointsPath, HealthCommands.failuresPath, "/status/usage", "/status/ports", "/status/devices"].contains(path)
        let orOld = isNew ? ", or its version is too old for this command" : ""
        return CommandFailure("status 404: no such node \"\(node)\" in this cluster\(orOld); list them: piko server status cluster nodes")
    }

    static func get(_ path: String, _ config: StatusConfig) throws(CommandFailure) -> JSONValue {
        guard let value = try find(path, config) else { throw notFound(path, config) }
        return value
    }

    private typealias Answer = (status: Int, body: [UInt8])

    /// The answer of the control socket, if the configuration has one, or else of the admin port.
    private static func send(_ path: String, _ config: StatusConfig) throws(CommandFailure) -> Answer {
        guard let socket = config.controlSocket else { return try askPort(path, config) }
        let report = try askSocket(socket, for: path, at: config.forward)
        // Without a cluster key, only the node's admin port reaches the other nodes.
        if let url = adminPort(in: report) {
            var port = config
            port.url = url
            port.token = ""
            if let answer = try? askPort(path, port), ![401, 403].contains(answer.status) { return answer }
        }
        return (Int(report.number("status")), Array(report.text("text").utf8))
    }

    private static func askSocket(_ socket: String, for path: String, at node: String) throws(CommandFailure) -> JSONValue {
        let question = JSONValue(fields: ["path": .string(String(path.dropFirst("/status/".count))), "node": .string(node)])
        func ask() throws(CommandFailure) -> [UInt8] {
            try ControlCommand.ask("report", question.allMembers, at: socket, within: Questioner.timeMax)
        }
        let started = SystemClock.now
        do throws(CommandFailure) {
            return try ControlCommand.result(of: try ask())
        } catch {
            // An upgrade closes the socket's connections. The next one waits for the new program.
            guard SystemClock.now - started < Questioner.timeMax else { throw error }
            usleep(200_000)
            return try ControlCommand.result(of: try ask())
        }
    }

    private static func adminPort(in report: JSONValue) -> ServerURL? {
        guard let address = report["admin_addr"]?.string, var url = try? ServerURL(settingText: "http://" + address) else { return nil }
        if ["0.0.0.0", "::"].contains(url.host) { url.host = "localhost" }
        return url
    }

    private static func askPort(_ path: String, _ config: StatusConfig) throws(CommandFailure) -> Answer {
        let url = config.url
        let query = config.forward.isEmpty ? "" : "?forward=\(config.forward)"
        let fields = config.token.isEmpty ? [] : ["Authorization: Bearer \(config.token)"]
        let answer = try Questioner().get(url.pathPrefix + path + query, from: url, secure: try secure(config), fields: fields)
        return (answer.status, answer.body)
    }

    /// Nil if the answer is 404, unless `admin.host` says that only the admin port has the report.
    static func find(_ path: String, _ config: StatusConfig) throws(CommandFailure) -> JSONValue? {
        let answer = try send(path, config)
        if answer.status == 404, !String(decoding: answer.body, as: UTF8.self).contains("use the admin port") { return nil }
        let value: JSONValue
        do throws(JSONError) {
            value = try JSONValue.parse(answer.body.span, bytesMax: Questioner.answerBytesMax)
        } catch {
            throw CommandFailure("status \(answer.status), and the answer is not JSON; is this a server's admin port?")
        }
        guard answer.status == 200 else {
            throw CommandFailure("status \(answer.status): \(VisibleText.escaping(value["error"]?.string ?? "no reason given"))")
        }
        return value
    }
}

extension JSONValue {
    /// Whether it is an object of names with a number each.
    var isOfNumbers: Bool {
        guard case .object(let members) = self else { return false }
        return members.allSatisfy { if case .integer = $0.value { true } else { false } }
    }
}

/// JSON as it is printed for people.
enum JSONAsYAML {
    /// The value; `isSorted` puts the members of objects in the order of their names.
    static func convert(_ value: JSONValue, isSorted: Bool) -> YAMLNode {
        let start = TextPosition(line: 1, column: 1)
        let content: YAMLNode.Content =
            switch value {
            case .null: .scalar(text: "null", isQuoted: false)
            case .bool(let truth): .scalar(text: truth ? "true" : "false", isQuoted: false)
            case .integer(let number): .scalar(text: String(number), isQuoted: false)
            case .number(let number): .scalar(text: String(number), isQuoted: false)
            case .string(let text): .scalar(text: text, isQuoted: true)
            case .array(let elements): .list(elements.map { convert($0, isSorted: isSorted) })
            case .object(let members):
                .map(
                    (isSorted ? members.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) } : members)
                        .map { YAMLEntry(key: $0.name, at: start, value: convert($0.value, isSorted: isSorted)) })
            }
        return YAMLNode(content, at: start)
    }
}
