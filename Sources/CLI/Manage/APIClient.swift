// Calls /api/v1, at the admin port or through the control socket. `ServerChoice` says which.

import Glibc
import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoText
import PikoWire

/// The server that a command manages.
struct APIClient {
    private enum Way {
        case socket(ServerConfig)
        case port(StatusConfig)
    }

    typealias Outcome = Result<JSONValue, Refusal>
    /// A header's name and value.
    private typealias Condition = (name: String, value: String)

    static let bodyBytesMax = 49_152
    static let remoteFlags =
        [
            FlagSpec(
                name: "server.url", placeholder: "URL",
                help: "A node's admin port or admin.host, with an admin key in $PIKO_ADMIN_KEY. By default, the server on this machine.")
        ] + StatusConfig.flags(StatusConfig.common).filter { $0.name.hasPrefix("server.tls.") }

    private static var tooOld: CommandFailure {
        CommandFailure("piko: the running server is too old for this command; run piko server upgrade")
    }

    private let way: Way

    init(_ invocation: Invocation) throws(CommandFailure) {
        func only(_ specs: [FlagSpec]) -> Invocation {
            Invocation(command: .manage, flags: invocation.flags.filter { flag in specs.contains { $0.name == flag.name } })
        }
        let local = only(ServerCommands.controlFlags)
        if let other = local.flags.first, invocation.flags.contains(where: { $0.name == "server.url" }) {
            throw CommandFailure("piko: --server.url can't be combined with --\(other.name)")
        }
        guard local.flags.isEmpty, Self.takesURL(invocation) else {
            way = .socket(try ControlCommand.target(of: local))
            return
        }
        let given = try ConfigurationFile.load(StatusConfig.self, only(Self.remoteFlags), environment: ProgramEnvironment.variables)
        way = Self.way(to: try ServerChoice.resolve(given, invocation))
    }

    /// `chosen`: a result of `ServerChoice`.
    init(to chosen: StatusConfig) { way = Self.way(to: chosen) }

    init(atSocketOf config: ServerConfig) { way = .socket(config) }

    private static func way(to chosen: StatusConfig) -> Way {
        guard let socket = chosen.controlSocket else { return .port(chosen) }
        var server = ServerConfig()
        server.server.controlSocket = socket
        return .socket(server)
    }

    /// The other commands work only at the control socket.
    private static func takesURL(_ invocation: Invocation) -> Bool {
        var spec: CommandSpec? = Commands.piko
        for word in invocation.path.dropFirst() { spec = spec?.subcommands.first { $0.name == word } }
        return spec?.flags.contains { $0.name == "server.url" } == true
    }

    /// The body of a successful answer. `path` is below /api/v1/.
    func call(_ method: Method, _ path: String, _ body: JSONValue? = nil) throws(CommandFailure) -> JSONValue {
        try self.body(of: try send(method, path, body))
    }

    private func body(of answer: (status: Int, body: JSONValue)) throws(CommandFailure) -> JSONValue {
        guard (200..<300).contains(answer.status) else {
            let isUnknownRoute = answer.body.text("error").hasPrefix("no such route")
            if isUnknownRoute || answer.status == Refusal.Kind.wrongMethod.rawValue { throw Self.tooOld }
            var message = "piko: " + VisibleText.escaping(answer.body["error"]?.string ?? "status \(answer.status)")
            if case .port(let config) = way, [401, 403].contains(answer.status) { message += config.adviceOnDefaultPort }
            throw CommandFailure(message)
        }
        return answer.body
    }

    /// A change of an object that has this revision, or that does not exist. The caller has checked the server's release.
    func attempt(_ method: Method, _ path: String, _ body: JSONValue, revision: String?) throws(CommandFailure) -> Outcome {
        guard body.documentBytes.count <= Self.bodyBytesMax else { return .failure(Refusal(.invalid, Self.tooLarge)) }
        let answer = try sendPatiently(method, path, body, revision.map { ("If-Match", "\"\($0)\"") } ?? ("If-None-Match", "*"))
        guard let kind = [Refusal.Kind.invalid, .unknown, .conflict, .outdated].first(where: { $0.rawValue == answer.status }) else {
            return .success(try self.body(of: answer))
        }
        let error = ErrorDocument(answer.body)
        var refusal = Refusal(kind, error.message)
        refusal.field = error.field
        return .failure(refusal)
    }

    /// Nil if there is no such object.
    func find(_ path: String) throws(CommandFailure) -> JSONValue? {
        let answer = try send(.get, path, nil)
        return answer.status == Refusal.Kind.unknown.rawValue ? nil : try body(of: answer)
    }

    var isLocal: Bool { if case .socket = way { true } else { false } }

    /// The items of all pages.
    func list(_ path: String, _ query: [(String, String)] = []) throws(CommandFailure) -> [JSONValue] {
        var (items, after) = ([JSONValue](), "")
        while true {
            let page = try call(.get, path + "?" + PercentText.query(query + [("limit", "500"), ("after", after)]))
            items += page.items("items")
            guard let next = page["next"]?.string, next > after else { return items }
            after = next
        }
    }

    private static let tooLarge = "the settings are larger than \(bodyBytesMax) bytes"

    private func send(_ method: Method, _ path: String, _ body: JSONValue?) throws(CommandFailure) -> (status: Int, body: JSONValue) {
        // The shared settings have a limit of their own.
        guard path.hasPrefix("settings") || body?.documentBytes.count ?? 0 <= Self.bodyBytesMax else {
            throw CommandFailure("piko: \(Self.tooLarge)")
        }
        if method != .get, !isLocal { try checkRelease() }
        return try sendPatiently(method, path, body, nil)
    }

    /// A node answers 503 before it has done anything, while it starts or is being upgraded.
    private func sendPatiently(_ method: Method, _ path: String, _ body: JSONValue?, _ condition: Condition?) throws(CommandFailure)
        -> (status: Int, body: JSONValue)
    {
        let deadline = SystemClock.now + Questioner.timeMax
        while true {
            let answer = try sendOnce(method, "/api/v1/" + path, body, condition)
            guard answer.status == Refusal.Kind.tryAgain.rawValue, SystemClock.now < deadline else { return answer }
            usleep(200_000)
        }
    }

    /// The control socket has its own check.
    private func checkRelease() throws(CommandFailure) {
        let version = AccessDocument(try call(.get, "access")).version
        do {
            try ServerRelease.check(version)
        } catch {
            throw CommandFailure("piko: \(error.message)")
        }
    }

    private func sendOnce(_ method: Method, _ target: String, _ body: JSONValue?, _ condition: Condition?) throws(CommandFailure)
        -> (status: Int, body: JSONValue)
    {
        switch way {
        case .socket(let config):
            let request = JSONValue(fields: ["method": .string("\(method.name)"), "target": .string(target), "body": body])
            let conditions = condition.map { [JSONMember($0.name.lowercased().replacing("-", with: "_"), .string($0.value))] } ?? []
            let answer = try ControlCommand.answer("api", config, request.allMembers + conditions)
            return (Int(answer.number("status")), answer["body"] ?? .null)
        case .port(let config):
            var fields = ["Content-Type: application/json"] + (config.token.isEmpty ? [] : ["Authorization: Bearer \(config.token)"])
            if let condition { fields.append("\(condition.name): \(condition.value)") }
            let url = config.url
            let request = ClientRequest(method, url.pathPrefix + target, host: url.authority, fields: fields, body: body?.documentBytes)
            do throws(CommandFailure) {
                let answer = try Questioner().send(request, to: url, secure: try StatusCommand.secure(config))
                guard let value = try? JSONValue.parse(answer.body.span, bytesMax: Questioner.answerBytesMax) else {
                    throw CommandFailure("status \(answer.status) without JSON; is this the admin port of a Piko server?")
                }
                return (answer.status, value)
            } catch {
                throw CommandFailure("piko: \(url.settingText): \(error.message)\(config.adviceOnDefaultPort)")
            }
        }
    }
}
