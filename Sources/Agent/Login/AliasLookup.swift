// `piko connect --alias`: asks the server which endpoint a device's alias stands for. Only that endpoint's own name is then dialled.

internal import Glibc
internal import PikoBase
internal import PikoConfig
internal import PikoJSON
internal import PikoReactor

enum AliasLookup {
    private static let flag = "alias"
    private static let timeout = Duration.seconds(20)

    /// The `piko connect` without the flag, and with the endpoint's own name.
    static func resolve(_ given: Invocation, environment: [String: String]) throws(ProgramError) -> Invocation {
        var result = given
        result.flags.removeAll { $0.name == flag }
        guard given.flags.last(where: { $0.name == flag })?.value.lowercased() == "true" else { return result }
        if given.flags.contains(where: { $0.name == "connect.url" }) {
            throw ProgramError("--alias: asks the server of your login, so it can't be combined with --connect.url", status: 2)
        }
        var alias = given.arguments[0]
        if let tenant = given.flags.last(where: { $0.name == "connect.tenant-id" })?.value, !tenant.isEmpty, !alias.contains("/") {
            alias = "\(tenant)/\(alias)"
        }
        guard !alias.isEmpty, StatusFilter.problem(of: alias) == nil else {
            throw ProgramError("NAME: is not an alias; write one such as acme/berlin-1-ssh", status: 2)
        }
        result.arguments[0] = try endpoint(called: alias, profile: given.profile, environment: environment)
        return result
    }

    /// A busy server gives an empty, incomplete list, so that is asked again.
    private static func endpoint(called alias: String, profile: String?, environment: [String: String]) throws(ProgramError) -> String {
        let deadline = SystemClock.now + timeout
        repeat {
            let answer: JSONValue = try LoginStatus.reach(filter: alias, profile: profile, environment: environment)
            if let error = answer["error"]?.string { throw ProgramError("cannot look up \(alias): \(error)") }
            let rows = answer.items("online")
            if let row = rows.first(where: { $0["alias"]?.string == alias }) { return row.text("name") }
            guard rows.isEmpty, answer["complete"] == JSONValue.bool(false) else {
                throw ProgramError("\(alias): no online endpoint that you may reach has that alias; see piko status")
            }
            usleep(500_000)
        } while SystemClock.now < deadline
        throw ProgramError("cannot look up \(alias): the server can't list what is online now; try again")
    }
}
