// Answers the requests with which `piko server join` tests the network before it spends its token.

import PikoConfig
import PikoFeatureSeam
import PikoJSON
import PikoNodeState
import PikoRecords

/// Only the inviting node knows the token, so it relays the steps for the other nodes.
final class JoinSteps {
    private let parts: NodeParts
    private let shared: SharedSettings

    private static let call = "join-step"
    /// The joining machine waits longer than this.
    private static let relayTime = Duration.seconds(3)

    init(_ parts: NodeParts, shared: SharedSettings) {
        self.parts = parts
        self.shared = shared
    }

    func start() {
        parts.calls.serve(Self.call) { [unowned self] request, _, reply in
            guard let cluster = parts.calls.cluster(), let step = JSONValue(document: request) else { return reply([]) }
            reply((try? perform(step, in: cluster))?.documentBytes ?? [])
        }
    }

    /// The caller has checked the token. `host`: where the request came from.
    func answer(_ request: JSONValue, from host: String, in cluster: Cluster, reply: @escaping (JSONValue) -> Void) throws(ConfigError) {
        if let node = request["node"]?.string { return relay(request, to: node, reply: reply) }
        let answer = try perform(request, in: cluster)
        guard PortKnock.Step(rawValue: request.text("step")) == .plan else { return reply(answer) }
        reply(answer.updating(fields: ["seen_as": .string(host), "members": .array(members), "has_peers": .bool(!cluster.known.isEmpty)]))
    }

    private var members: [JSONValue] {
        let roster = parts.records.roster
        return roster.live.map { node in
            JSONValue(fields: [
                "id": .string(node.id),
                "label": .string(node.member.host.isEmpty ? node.id : "\(node.id) (\(node.member.host))"),
                "gossip_addr": .string(node.member.gossipAddress),
                "proxy_addr": .string(node.member.proxyAddress),
            ])
        }
    }

    /// For the joining machine, a failed call is the same as no answer.
    private func relay(_ request: JSONValue, to node: String, reply: @escaping (JSONValue) -> Void) {
        parts.calls.call(node, Self.call, request.documentBytes, timeout: Self.relayTime) { result in
            let answer = JSONValue(document: (try? result.get()) ?? [])
            reply(answer ?? JSONValue(fields: ["error": .string("that node does not answer")]))
        }
    }

    private func perform(_ request: JSONValue, in cluster: Cluster) throws(ConfigError) -> JSONValue {
        switch PortKnock.Step(rawValue: request.text("step")) {
        case .plan:
            let proxy = try shared.current().values["proxy.bind_addr"]
            return JSONValue(fields: [
                "mark": .string(cluster.callBack.newMark()),
                "gossip_addr": .string(cluster.advertised.gossip),
                "proxy_addr": .string(cluster.advertised.proxy),
                "proxy_bind_addr": .string(proxy.isEmpty ? ":443" : proxy),
            ])
        case .knock: return JSONValue(fields: ["heard": .bool(cluster.callBack.knock(request, from: cluster.gossipAddress))])
        case nil: throw ConfigError("the new machine's version is too new for this node; upgrade this node first")
        }
    }
}
