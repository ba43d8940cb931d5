// The commands that ask a server on this machine over its control socket: one line of JSON there, one line back.
//
//     {"command":"info"}  ->  {…}, the answer itself, or {"error":"…"}
internal import Glibc
internal import PikoConfig
internal import PikoHelpers
internal import PikoJSON
internal import PikoMemory
internal import PikoNodeState
internal import PikoReactor
internal import PikoServerSettings
internal import PikoTelemetry

enum ControlCommand {
    /// The time for a reload or an upgrade: the server's own limits are shorter.
    static let changeTimeMax = Duration.seconds(120)

    /// Asks for what `command` names, with `members` beside it, and prints the result as YAML.
    static func run(
        _ command: String, _ invocation: Invocation, _ members: [JSONMember] = [], within time: Duration = Questioner.timeMax
    ) throws(CommandFailure) -> String {
        let config = try target(of: invocation)
        let answer = try answer(command, config, members, within: time)
        return YAML.write(JSONAsYAML.convert(answer, isSorted: false))
    }

    /// The same for a command that only reads, with the formats of `piko server status`.
    static func list(_ command: String, _ invocation: Invocation) throws(CommandFailure) -> String {
        let output = Invocation(command: invocation.command, flags: invocation.flags.filter { $0.name == CommonFlags.output.name })
        let format = try ConfigurationFile.load(StatusConfig.self, output, environment: [:])
        return StatusCommand.screen(of: try answer(command, try target(of: invocation)), format, invocation.command)
    }

    /// The configuration that says where the running server's socket is.
    static func target(of invocation: Invocation) throws(CommandFailure) -> ServerConfig {
        let environment = ProgramEnvironment.variables
        do {
            return try ConfigurationFile.load(ServerConfig.self, invocation, environment: environment)
        } catch {
            // Applied settings may be valid only together with the server's own file or flags, which this command lacks.
            guard invocation.configPath == nil, let stored = try? StoredSettings(invocation, environment: environment),
                !stored.shared.texts.isEmpty
            else { throw error }
            var config = ServerConfig()
            config.server.controlSocket = stored.own["server.control_socket"]
            return config
        }
    }

    /// The answer of the first socket at which a server listens.
    static func answer(
        _ command: String, _ config: ServerConfig, _ members: [JSONMember] = [], within time: Duration = Questioner.timeMax
    ) throws(CommandFailure) -> JSONValue {
        try reply(command, config, members, within: time).answer
    }

    /// The same answer, and the user who gave it.
    static func reply(
        _ command: String, _ config: ServerConfig, _ members: [JSONMember] = [], within time: Duration
    ) throws(CommandFailure) -> (answer: JSONValue, peer: ServerUser?) {
        var failures: [String] = []
        var advice = #"Start one with "piko server", or name its socket with --server.control-socket."#
        for path in paths(config, ProgramEnvironment.variables) {
            let questioner = try Questioner(within: time)
            let answer: (bytes: [UInt8], peer: ServerUser?)
            do {
                answer = try call(command, members, at: path, questioner)
            } catch let error as SystemError {
                failures.append("\(path): \(error)")
                if error.code == ETIMEDOUT { advice = "A change may still take effect. Look for a slow disk with piko server status problems." }
                continue
            } catch {
                throw CommandFailure("piko: \(path): \((error as? CommandFailure)?.message ?? "\(error)")")
            }
            do throws(CommandFailure) {
                return (try result(of: answer.bytes), answer.peer)
            } catch {
                throw CommandFailure("piko: \(path): \(error.message)")
            }
        }
        throw CommandFailure(
            """
            piko: no answer from a server on this machine: \(failures.joined(separator: "; "))
            \(advice)
            """)
    }

    /// What a server on this machine that has one of the configuration's sockets says of itself, and the socket; nil: none answers.
    static func info(_ config: ServerConfig) -> (path: String, answer: JSONValue)? {
        for path in paths(config, ProgramEnvironment.variables) {
            guard let bytes = try? ask("info", [], at: path, within: .seconds(2)), let answer = try? result(of: bytes) else { continue }
            return (path, answer)
        }
        return nil
    }

    /// The usual socket of the server on this machine, if this user can connect to it. A server that is slow to answer still counts.
    static func openSocket() -> String? {
        let config = (try? target(of: Invocation(command: .manage, flags: []))) ?? ServerConfig()
        return paths(config, ProgramEnvironment.variables).first { path in
            do {
                _ = try Questioner(within: .seconds(2)).call(line("info", []), at: path)
                return true
            } catch {
                guard let code = (error as? SystemError)?.code else { return false }
                return [ETIMEDOUT, ECONNRESET, EPIPE].contains(code)
            }
        }
    }

    /// Where the server's socket may be, the likeliest place first.
    static func paths(_ config: ServerConfig, _ environment: [String: String]) -> [String] {
        var paths = config.server.controlSocket.isEmpty
            ? ControlSocketPath.candidates(environment: environment, userID: ProgramEnvironment.userIdentifier)
            : [config.server.controlSocket]
        // Root's session has a folder of its own for sockets; the system's server is meant all the same.
        if config.server.controlSocket.isEmpty && !paths.contains(ControlSocketPath.system) { paths.append(ControlSocketPath.system) }
        return paths
    }

    static func ask(
        _ command: String, _ members: [JSONMember], at path: String, within time: Duration
    ) throws(CommandFailure) -> [UInt8] {
        try Questioner(within: time).ask(line(command, members), at: path)
    }

    /// Nil if no server listens there. Every other failure is thrown.
    static func answerIfServed(_ command: String, _ members: [JSONMember], at path: String) throws(CommandFailure) -> JSONValue? {
        let questioner = try Questioner(within: changeTimeMax)
        do {
            let bytes = try call(command, members, at: path, questioner).bytes
            if bytes.isEmpty { throw CommandFailure("the server closed the connection") }
            return try result(of: bytes)
        } catch {
            if let code = (error as? SystemError)?.code, code == ENOENT || code == ECONNREFUSED { return nil }
            let reason = (error as? CommandFailure)?.message ?? "\(error)"
            throw CommandFailure("\(path): \(reason)")
        }
    }

    /// Before a change, it makes sure that the server understands this release's commands.
    private static func call(_ command: String, _ members: [JSONMember], at path: String, _ questioner: Questioner) throws
        -> (bytes: [UInt8], peer: ServerUser?)
    {
        let isReading = members.contains { $0.name == "method" && $0.value == .string("GET") }
        if !isReading, !ServerRelease.commandsForAnyRelease.contains(command) {
            let info = try result(of: try questioner.call(line("info", []), at: path).bytes)
            try ServerRelease.check(info["version"]?.string)
        }
        return try questioner.call(line(command, members), at: path)
    }

    /// Names the account that runs this command, for the audit log.
    static var author: [JSONMember] {
        let names = (ServiceCommands.callerVariables + ["USER"]).compactMap { ProgramEnvironment.variables[$0] }.filter { !$0.isEmpty }
        return names.prefix(1).map { JSONMember("author", .string($0)) }
    }

    private static func line(_ command: String, _ members: [JSONMember]) -> [UInt8] {
        var question = ByteBuffer()
        JSONValue.object([JSONMember("command", .string(command))] + members + author).write(into: &question)
        question.append(UInt8(ascii: "\n"))
        return [UInt8](copying: question.span)
    }

    /// The path from the root.
    static func absolutePath(_ path: String) throws(CommandFailure) -> String {
        if path.hasPrefix("/") { return path }
        guard let folder = ProgramEnvironment.workingDirectory else {
            throw CommandFailure("piko: \(path): the working directory is not known; give a path that begins with /")
        }
        return "\(folder)/\(path)"
    }

    /// What an answer says.
    static func result(of bytes: [UInt8]) throws(CommandFailure) -> JSONValue {
        let answer: JSONValue
        do throws(JSONError) {
            answer = try JSONValue.parse(bytes.span, bytesMax: Questioner.answerBytesMax)
        } catch {
            throw CommandFailure("the answer is not JSON; is this a server's control socket?")
        }
        if let error = answer["error"]?.string { throw CommandFailure(error) }
        guard case .object = answer else { throw CommandFailure("the answer is not an object") }
        return answer
    }
}
