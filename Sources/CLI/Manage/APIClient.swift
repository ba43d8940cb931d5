// Calls /api/v1: at `--server.url` if that is given, and otherwise through the control socket of the server on this machine.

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

    static let bodyBytesMax = 49_152
    private static let keyVariable = "PIKO_ADMIN_KEY"
    static let remoteFlags =
        [
            FlagSpec(
                name: "server.url", placeholder: "URL",
                help: "A node's admin port or admin.host, with an admin key in $\(keyVariable). By default, the server on this machine.")
        ] + StatusConfig.flags(StatusConfig.common).filter { $0.name.hasPrefix("server.tls.") }

    private static var tooOld: CommandFailure {
        CommandFailure("piko: the running server is too old for this command; run piko server upgrade")
    }

    private let way: Way

    init(_ invocation: Invocation) throws(CommandFailure) {
        func only(_ specs: [FlagSpec]) -> Invocation {
            Invocation(command: .manage, flags: invocation.flags.filter { flag in specs.contains { $0.name == flag.name } })
        }
        let (environment, local) = (ProgramEnvironment.variables, only(ServerCommands.controlFlags))
        guard invocation.flags.contains(where: { $0.name == "server.url" }) else {
            way = .socket(try ControlCommand.target(of: local))
            return
        }
        if let other = local.flags.first { throw CommandFailure("piko: --server.url can't be combined with --\(other.name)") }
        var config = try ConfigurationFile.load(StatusConfig.self, only(Self.remoteFlags), environment: environment)
        config.token = try Self.key(in: environment)
        way = .port(config)
    }

    /// The admin key for `--server.url`. Empty if there is none.
    static func key(in environment: [String: String]) throws(CommandFailure) -> String {
        let key = environment[keyVariable] ?? ""
        guard key.isPrintableASCII else { throw CommandFailure("piko: $\(keyVariable) must hold only the key") }
        return key
    }

    /// The body of a successful answer. `path` is below /api/v1/.
    func call(_ method: Method, _ path: String, _ body: JSONValue? = nil) throws(CommandFailure) -> JSONValue {
        try Self.body(of: try send(method, path, body))
    }

    private static func body(of answer: (status: Int, body: JSONValue)) throws(CommandFailure) -> JSONValue {
        guard (200..<300).contains(answer.status) else {
            if answer.status == Refusal.Kind.wrongMethod.rawValue || answer.body.text("error").hasPrefix("no such route") { throw tooOld }
            throw CommandFailure("piko: " + VisibleText.escaping(answer.body["error"]?.string ?? "status \(answer.status)"))
        }
        return answer.body
    }

    /// Nil if there is no such object.
    func find(_ path: String) throws(CommandFailure) -> JSONValue? {
        let answer = try send(.get, path, nil)
        return answer.status == Refusal.Kind.unknown.rawValue ? nil : try Self.body(of: answer)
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

    /// A node answers 503 before it has done anything, while it starts or is being upgraded.
    private func send(_ method: Method, _ path: String, _ body: JSONValue?) throws(CommandFailure) -> (status: Int, body: JSONValue) {
        guard body?.documentBytes.count ?? 0 <= Self.bodyBytesMax else {
            throw CommandFailure("piko: the settings are larger than \(Self.bodyBytesMax) bytes")
        }
        if method != .get, !isLocal { try checkRelease() }
        let deadline = SystemClock.now + Questioner.timeMax
        while true {
            let answer = try sendOnce(method, "/api/v1/" + path, body)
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

    private func sendOnce(_ method: Method, _ target: String, _ body: JSONValue?) throws(CommandFailure) -> (status: Int, body: JSONValue) {
        switch way {
        case .socket(let config):
            let request = JSONValue(fields: ["method": .string("\(method.name)"), "target": .string(target), "body": body])
            let answer = try ControlCommand.answer("api", config, request.allMembers)
            return (Int(answer.number("status")), answer["body"] ?? .null)
        case .port(let config):
            let fields = ["Content-Type: application/json"] + (config.token.isEmpty ? [] : ["Authorization: Bearer \(config.token)"])
            let url = config.url
            let request = ClientRequest(method, url.pathPrefix + target, host: url.authority, fields: fields, body: body?.documentBytes)
            do throws(CommandFailure) {
                let answer = try Questioner().send(request, to: url, secure: try StatusCommand.secure(config))
                guard let value = try? JSONValue.parse(answer.body.span, bytesMax: Questioner.answerBytesMax) else {
                    throw CommandFailure("status \(answer.status) without JSON; is this the admin port of a Piko server?")
                }
                return (answer.status, value)
            } catch {
                throw CommandFailure("piko: \(url.settingText): \(error.message)")
            }
        }
    }
}
