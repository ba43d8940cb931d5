// `piko server disconnect`: validates the request, sends it to the workers and publishes it to the cluster.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoDocuments
import PikoGossip
import PikoJSON
import PikoReactor
import PikoTelemetry

/// Carries out disconnect requests from operators and from other nodes.
final class DisconnectService {
    private let log: Logger
    private let records: RecordStore
    private let lifecycle: Lifecycle
    private let processes: ProcessTable
    private let inquiries: Inquiries
    private let cluster: () -> Cluster?
    /// Operators' requests that wait for the workers.
    private(set) var runningCount = 0

    init(_ parts: NodeParts, lifecycle: Lifecycle, processes: ProcessTable, inquiries: Inquiries, cluster: @escaping () -> Cluster?) {
        log = parts.log
        records = parts.records
        self.lifecycle = lifecycle
        self.processes = processes
        self.inquiries = inquiries
        self.cluster = cluster
    }

    /// Carries out a request to disconnect agents and clients, here and at all other nodes.
    func disconnect(_ call: Call<DisconnectRequest, JSONValue>) {
        func fail(_ text: String, as kind: Refusal.Kind = .invalid) { call.refuse(Refusal(kind, text)) }
        let request = call.input
        var order = DisconnectOrder(number: Random.number())
        order.tenant = request.tenant ?? ""
        order.agent = request.agent ?? ""
        if let name = request.endpoint {
            // With tenants, an endpoint is shown as TENANT/ENDPOINT.
            let parts = name.split(separator: "/", omittingEmptySubsequences: false)
            guard parts.count <= 2, !parts.contains(where: \.isEmpty) else { return fail("\"\(name)\" is not a valid endpoint name") }
            if parts.count == 2 {
                guard order.tenant.isEmpty || order.tenant == parts[0] else {
                    return fail("\"\(name)\" is not an endpoint of tenant \"\(order.tenant)\"")
                }
                order.tenant = String(parts[0])
            }
            order.endpoint = TokenDigest.endpoint(Array(parts[parts.count - 1].utf8))
        }
        let subjects = request.subject.map { TokenDigest.sought(subject: Array($0.utf8)) } ?? [0]
        order.subject = subjects[0]
        order.id = request.tokenID.map { TokenDigest.id(Array($0.utf8)) } ?? 0
        order.needsCredential = request.isAuthenticated ?? false
        if order.needsCredential, let older = records.roster.live.first(where: { !$0.member.supports(.tokenList) }) {
            return fail("node \(records.roster.label(older.id)) is too old for --authenticated; upgrade it first", as: .conflict)
        }
        if order.isForAll { return fail("nothing to disconnect; give an endpoint, a tenant, an agent or a token") }
        // What is plain text in an order must not say anything else.
        guard DisconnectOrder(order.text) == order, order.text.utf8.count <= GossipLimits.textBytesMax else {
            return fail("the tenant name or agent ID is not valid")
        }
        guard lifecycle.machine.isServing, !lifecycle.isFrozen else {
            return fail("the node is \(lifecycle.machine.stateName)", as: .conflict)
        }
        guard cluster()?.orders.hasRoom ?? true else {
            return fail("too many disconnects are waiting to reach the other nodes; try again in a second", as: .busy)
        }
        // An address with capitals takes a second order: older nodes refuse an order with a part that they don't know.
        var orders = [order]
        for subject in subjects.dropFirst() {
            (order.number, order.subject) = (Random.number(), subject)
            orders.append(order)
        }
        for order in orders { publish(order) }
        let others = cluster()?.activeNodes ?? []
        runningCount += 1
        carryOut(all: orders[...]) { [self] agents, clients, isWhole in
            runningCount -= 1
            call.reply(
                .object([
                    JSONMember("agents", .integer(agents)), JSONMember("clients", .integer(clients)),
                    JSONMember("complete", .bool(isWhole)),
                    JSONMember("told_nodes", .array(others.map { .string($0) })),
                ]), audit: AuditEntry(values: request.json))
        }
    }

    /// Tells only the other nodes.
    func publish(_ order: DisconnectOrder) { cluster()?.orders.publish(order) }

    /// Another node was asked to disconnect them.
    func carryOut(_ text: String, from other: String) {
        guard let order = DisconnectOrder(text) else {
            return log.warn(.cluster, "cannot parse a disconnect request from another node") {
                $0.field("other_node", other)
            }
        }
        carryOut(order)
    }

    private func carryOut(all orders: ArraySlice<DisconnectOrder>, _ done: @escaping (Int64, Int64, Bool) -> Void) {
        guard let order = orders.first else { return done(0, 0, true) }
        carryOut(order) { [self] agents, clients, isWhole in
            carryOut(all: orders.dropFirst()) { done(agents + $0, clients + $1, isWhole && $2) }
        }
    }

    /// Tells only this node's workers. Returns false if they have too many open questions.
    @discardableResult
    func carryOut(
        _ order: DisconnectOrder, _ done: @escaping (_ agents: Int64, _ clients: Int64, _ isWhole: Bool) -> Void = { _, _, _ in }
    ) -> Bool {
        let isAsked = inquiries.ask(order.question, processes.workers) { [log, processes] answer in
            let counts = ((try? JSONValue.parse((Array("[".utf8) + answer.elements + Array("]".utf8)).span))?.array ?? [])
            func sum(_ name: String) -> Int64 { counts.reduce(0) { $0 + ($1[name]?.integer ?? 0) } }
            let isWhole = answer.isWhole && processes.workers.allSatisfy(\.takesSettings)
            log.info(.server, "disconnected on request") {
                $0.field("agents", Int(sum("agents")))
                $0.field("clients", Int(sum("clients")))
                if !isWhole { $0.field("hint", "workers from before the upgrade don't support this") }
            }
            done(sum("agents"), sum("clients"), isWhole)
        }
        if !isAsked { done(0, 0, false) }
        return isAsked
    }
}
