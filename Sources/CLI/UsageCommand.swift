// `piko server usage`: what each tenant has used of all nodes of the cluster.

internal import PikoConfig
internal import PikoDocuments
internal import PikoHelpers
internal import PikoJSON
internal import PikoTelemetry

enum UsageCommand {
    private static let ownPath = "/status/usage"

    /// The cluster's totals, or those of the node that `--forward` names.
    static func ask(_ config: StatusConfig, warnings: inout String) throws(CommandFailure) -> JSONValue {
        if !config.forward.isEmpty { return try StatusCommand.get(ownPath, config) }
        let list: UsageList
        if let shared = try StatusCommand.find("/status/cluster/usage", config) {
            list = UsageList(shared)
        } else {
            list = try askEachNode(config)
        }
        for node in list.uncountedNodes.map(HostNames(config).label) {
            warnings += "warning: node \(Diagnosis.plain(node)) has stopped; its usage is missing unless it restarted with its state_dir\n"
        }
        return list.tenants.json
    }

    /// A node that doesn't answer is an error: nobody should bill incomplete totals.
    private static func askEachNode(_ config: StatusConfig) throws(CommandFailure) -> UsageList {
        var list = UsageList()
        for (name, isReachable) in try ClusterNodes.list(config, left: { list.uncountedNodes.append($0) }) {
            do throws(CommandFailure) {
                guard isReachable else { throw CommandFailure("unreachable") }
                list.tenants += (try ClusterNodes.get(ownPath, from: name, config).array ?? []).map { TenantFigures($0) }
            } catch {
                let label = HostNames(config).label(name)
                throw CommandFailure(
                    "node \(label): \(error.message); without it the totals are incomplete. Use --forward NODE for a single node")
            }
        }
        list.tenants = TenantFigures.sum(list.tenants)
        return list
    }
}
