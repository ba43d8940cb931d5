// `piko connect --alias`: asks the server which endpoint a device's alias stands for. Only that endpoint's own name is then dialled.

internal import PikoBase
internal import PikoConfig
internal import PikoJSON

enum AliasLookup {
    private static let flag = "alias"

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
        let answer = try LoginStatus.reach(filter: alias, profile: given.profile, environment: environment)
        if let error = answer["error"]?.string { throw ProgramError("cannot look up \(alias): \(error)") }
        guard let row = answer.items("online").first(where: { $0["alias"]?.string == alias }) else {
            if answer["complete"] != JSONValue.bool(true), answer.items("online").isEmpty {
                throw ProgramError("cannot look up \(alias): the server can't list what is online now; try again")
            }
            throw ProgramError("\(alias): no online endpoint that you may reach has that alias; see piko status")
        }
        result.arguments[0] = row.text("name")
        return result
    }
}
