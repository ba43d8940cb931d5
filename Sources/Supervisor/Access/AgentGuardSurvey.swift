// Finds the guards that an endpoint's agents enforce themselves. A request may go to any agent, so a guard counts only if all have it.

import PikoBase
import PikoControl
import PikoJSON

/// Asks the nodes that have the endpoint, because gossip carries only the guards that an agent demands of the others.
struct AgentGuardSurvey {
    private let registry: Registry
    private let demands: GuardDemands
    private let question: ClusterQuestion

    init(_ parts: NodeParts, registry: Registry, demands: GuardDemands, cluster: @escaping () -> Cluster?) {
        self.registry = registry
        self.demands = demands
        question = ClusterQuestion("agent-guards", parts, cluster: cluster) { request in
            let endpoint = request.text("endpoint")
            let guards = registry.routes.localCount(endpoint) > 0 ? demands.shared(at: endpoint) : []
            return JSONValue(fields: ["guards": JSONValue(strings: guards.map(\.rawValue))]).documentBytes
        }
    }

    /// For a connected endpoint. If a node is older or does not answer, only the demanded guards count.
    func guards(of endpoint: String, done: @escaping ([AgentGuard]) -> Void) {
        let demanded = demands.demanded(at: endpoint)
        let here = demands.shared(at: endpoint)
        let nodes = here.isSubset(of: demanded) ? [] : registry.routes.remote.holders(of: endpoint)
        question.ask(JSONValue(fields: ["endpoint": .string(endpoint)]), of: nodes) { answers, failures in
            var common = failures.isEmpty ? here : []
            for bytes in answers.values {
                let names = JSONValue(document: bytes)?["guards"]?.allStrings ?? []
                common.formIntersection(names.compactMap(AgentGuard.init(rawValue:)))
            }
            done(AgentGuard.allCases.filter(common.union(demanded).contains))
        }
    }
}
