// `piko server disconnect`: validates the request, sends it to the workers and publishes it to the cluster.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoGossip
import PikoJSON
import PikoReactor
import PikoRecords
import PikoTelemetry

/// Carries out disconnect requests from operators and from other nodes.
final class DisconnectService {
    /// What this node's workers did with an order.
    struct Outcome {
        var agents = 0
        var clients = 0
        /// A worker has not confirmed the order.
        var hasSilentWorker = false
    }

    private let log: Logger
    private let calls: NodeCalls
    private let records: RecordStore
    private let lifecycle: Lifecycle
    private let processes: ProcessTable
    private let inquiries: Inquiries
    private let cluster: () -> Cluster?
    /// Operators' requests that wait for the workers.
    private(set) var runningCount = 0

    private static let checkCall = "disconnect-check"
    /// The call's answer if a worker is silent. Otherwise it is empty.
    private static let silentWord = "silent_worker"

    static func adviceOnSilentWorker(at node: String) -> String {
        "a worker did not confirm the order to disconnect, so its connections may still be open; disconnect again, or restart \(node)"
    }

    init(_ parts: NodeParts, lifecycle: Lifecycle, processes: ProcessTable, inquiries: Inquiries, cluster: @escaping () -> Cluster?) {
        log = parts.log
        calls = parts.calls
        records = parts.records
        self.lifecycle = lifecycle
        self.processes = processes
        self.inquiries = inquiries
        self.cluster = cluster
        calls.serve(Self.checkCall) { [unowned self] _, _, reply in
            checkWorkers { isSilent in reply(isSilent ? Array(Self.silentWord.utf8) : []) }
        }
    }

    /// Carries out a request to disconnect agents and clients, here and at all other nodes.
    func disconnect(_ call: Call<DisconnectRequest, DisconnectAnswer>) {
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
        // An order names one subject, so an address with capitals takes a second one.
        var orders = [order]
        for subject in subjects.dropFirst() {
            (order.number, order.subject) = (Random.number(), subject)
            orders.append(order)
        }
        for order in orders { publish(order) }
        let others = cluster()?.activeNodes ?? []
        runningCount += 1
        carryOut(all: orders[...]) { [self] outcome in
            var answer = DisconnectAnswer()
            answer.agents = outcome.agents
            answer.clients = outcome.clients
            answer.toldNodes = others
            if outcome.hasSilentWorker { answer.fail(Self.adviceOnSilentWorker(at: "this node")) }
            checkWorkers(at: order.needsCredential ? others : [], answer) { [self] answer in
                runningCount -= 1
                call.reply(answer, audit: AuditEntry(values: request.json))
            }
        }
    }

    /// Finds out whether one of this node's workers fails to confirm orders. The trial order matches no token.
    func checkWorkers(_ done: @escaping (_ isSilent: Bool) -> Void) {
        var trial = DisconnectOrder(number: Random.number())
        trial.needsCredential = true
        trial.id = Random.number() | 1
        runningCount += 1
        askWorkers(trial) { [self] outcome in
            runningCount -= 1
            done(outcome.hasSilentWorker)
        }
    }

    /// Adds what other nodes say about their workers. Gossip takes the order there, but brings no answer back.
    private func checkWorkers(at nodes: [String], _ own: DisconnectAnswer, _ done: @escaping (DisconnectAnswer) -> Void) {
        if nodes.isEmpty { return done(own) }
        var answer = own
        var waitingCount = nodes.count
        for node in nodes {
            let name = "node \(records.roster.label(node))"
            calls.callWithRetries(node, Self.checkCall, []) { result in
                switch result {
                case .success(let word) where word.isEmpty:
                    break
                case .success:
                    answer.fail(Self.adviceOnSilentWorker(at: name))
                case .failure(.noClusterKey):
                    answer.warn("cannot check the workers of \(name): \(CallFailure.noClusterKey)")
                case .failure(let failure):
                    answer.fail("\(name) may have missed the order: \(failure). Run the command on that node")
                }
                waitingCount -= 1
                if waitingCount == 0 { done(answer) }
            }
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

    private func carryOut(all orders: ArraySlice<DisconnectOrder>, _ done: @escaping (Outcome) -> Void) {
        guard let order = orders.first else { return done(Outcome()) }
        carryOut(order) { [self] first in
            carryOut(all: orders.dropFirst()) { rest in
                let isSilent = first.hasSilentWorker || rest.hasSilentWorker
                done(Outcome(agents: first.agents + rest.agents, clients: first.clients + rest.clients, hasSilentWorker: isSilent))
            }
        }
    }

    /// Tells only this node's workers. Returns false if they have too many open questions.
    @discardableResult
    func carryOut(_ order: DisconnectOrder, _ done: @escaping (Outcome) -> Void = { _ in }) -> Bool {
        askWorkers(order) { [log] outcome in
            log.log(outcome.hasSilentWorker ? .warn : .info, .server, "disconnected on request") {
                $0.field("agents", outcome.agents)
                $0.field("clients", outcome.clients)
                if outcome.hasSilentWorker { $0.field("hint", Self.adviceOnSilentWorker(at: "this node")) }
            }
            done(outcome)
        }
    }

    @discardableResult
    private func askWorkers(_ order: DisconnectOrder, _ done: @escaping (Outcome) -> Void) -> Bool {
        let workers = processes.workers.filter(\.isLinked)
        let isAsked = inquiries.ask(order.question, workers) { answer in
            let counts = ((try? JSONValue.parse((Array("[".utf8) + answer.elements + Array("]".utf8)).span))?.array ?? [])
            func sum(_ name: String) -> Int64 { counts.reduce(0) { $0 + ($1[name]?.integer ?? 0) } }
            var outcome = Outcome(agents: Int(sum("agents")), clients: Int(sum("clients")))
            // A worker that has ended meanwhile has no connections left.
            outcome.hasSilentWorker = workers.contains { $0.isLinked && !answer.contributors.contains($0.worker) }
            done(outcome)
        }
        if !isAsked { done(Outcome(hasSilentWorker: true)) }
        return isAsked
    }
}
