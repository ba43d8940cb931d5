// Sends one status request to every node of a cluster, through the server that the command talks to.
internal import PikoConfig
internal import PikoHelpers
internal import PikoJSON
internal import PikoTelemetry

enum ClusterNodes {
    /// What one node answered.
    typealias Answer = (node: String, value: JSONValue)

    /// The nodes that have not left the cluster, or only the one that `--forward` names. `left` is told of the others.
    static func list(_ config: StatusConfig, left: (String) -> Void = { _ in }) throws(CommandFailure) -> [(
        name: String, isReachable: Bool
    )] {
        if !config.forward.isEmpty { return [(config.forward, true)] }
        guard let nodes: [JSONValue] = StatusCommand.select(try StatusCommand.get("/status/cluster/nodes", config), config).array else {
            throw CommandFailure("the response is not a list of nodes")
        }
        return nodes.compactMap { node in
            guard let name: String = node["id"]?.string else { return nil }
            guard node["status"]?.string != "left" else {
                left(name)
                return nil
            }
            return (name, node["status"]?.string != "unreachable")
        }
    }

    static func get(_ path: String, from node: String, _ config: StatusConfig) throws(CommandFailure) -> JSONValue {
        var asked: StatusConfig = config
        asked.forward = node
        return try StatusCommand.get(path, asked)
    }

    /// Asks every node. Adds a warning for each node that doesn't answer, and fails if none does.
    static func ask(
        _ path: String, _ config: StatusConfig, warnings: inout String, silent: (_ node: String, _ reason: String) -> Void = { _, _ in }
    ) throws(CommandFailure) -> [Answer] {
        var answers: [Answer] = []
        var problems: [String] = []
        let hosts: HostNames = HostNames(config)
        for (name, isReachable) in try list(config) {
            do throws(CommandFailure) {
                guard isReachable else { throw CommandFailure("unreachable") }
                answers.append((name, try get(path, from: name, config)))
            } catch {
                silent(name, error.message)
                problems.append(Diagnosis.plain("node \(hosts.label(name)): \(error.message)"))
            }
        }
        if answers.isEmpty, let problem: String = problems.first { throw CommandFailure(problem) }
        for problem in problems { warnings += "warning: \(problem); its agents and numbers are missing here\n" }
        return answers
    }
}
