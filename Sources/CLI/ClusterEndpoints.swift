// `piko server status endpoints`: the state of every endpoint, over all nodes of the cluster.
internal import PikoBase
internal import PikoConfig
internal import PikoHelpers
internal import PikoJSON
internal import PikoTelemetry

enum ClusterEndpoints {
    static let path: String = "/status/endpoints"

    /// What all nodes say.
    struct View {
        var endpoints: [JSONValue]
        var nodeProblems: [ClusterProblems.Row]
        var endpointProblems: [ClusterProblems.Row]
    }

    /// The endpoints of all nodes as one list, those with problems first. The nodes' own problems become warnings.
    static func ask(_ config: StatusConfig, warnings: inout String) throws(CommandFailure) -> JSONValue {
        let view: View = try look(config, warnings: &warnings) { _, _ in }
        for problem in view.nodeProblems { warnings += Diagnosis.plain("warning: node \(problem.subject): \(problem.text)") + "\n" }
        return .array(view.endpoints)
    }

    /// `silent` is told of each node that doesn't answer.
    static func look(_ config: StatusConfig, warnings: inout String, silent: (String, String) -> Void) throws(CommandFailure) -> View {
        var rows: [String: Row] = [:]
        var failures: [ClusterNodes.Answer] = []
        var reported: [ClusterNodes.Answer] = []
        for (node, endpoints) in try ClusterNodes.ask(path, config, warnings: &warnings, silent: silent) {
            // Older nodes lack this route.
            if let problems: JSONValue = try? ClusterNodes.get(ClusterProblems.path, from: node, config) {
                reported.append((node, problems))
            }
            for entry in endpoints.array ?? [] { rows[entry.endpointName, default: Row()].add(entry, node) }
            do throws(CommandFailure) {
                failures.append((node, try ClusterNodes.get(ClusterFailures.path, from: node, config)))
                for tunnel in try ClusterNodes.get("/status/upstream/tunnels", from: node, config)["tunnels"]?.array ?? [] {
                    rows[tunnel.endpointName]?.add(tunnel: tunnel)
                }
            } catch {
                warnings += Diagnosis.plain("warning: node \(node): \(error.message); some causes may be missing") + "\n"
            }
        }
        for failure in ClusterFailures.merge(failures) where failure["ongoing"] == .bool(true) && !failure.endpointName.isEmpty {
            rows[failure.endpointName, default: Row()].ongoing.append(failure)
        }
        let problems: [ClusterProblems.Row] = ClusterProblems.merge(reported)
        for problem in problems where problem.isOfEndpoint { rows[problem.subject]?.stall = problem }
        let sorted: [(key: String, value: Row)] = rows.sorted { ($0.value.state.rawValue, $0.key) < ($1.value.state.rawValue, $1.key) }
        return View(
            endpoints: sorted.map { $0.value.json($0.key) }, nodeProblems: problems.filter { !$0.isOfEndpoint },
            endpointProblems: sorted.compactMap { $0.value.problem($0.key) })
    }

    /// In the order of the list.
    private enum State: Int {
        /// Requests failed within the last minute.
        case failing
        /// The last agent has left.
        case offline
        /// Requests wait unusually long.
        case stalled
        /// Clients or rejected agents use the name, but no agent has served it lately.
        case unknown
        /// Some agents can't reach their service.
        case impaired
        /// Clients or agents were rejected within the last minute.
        case rejecting
        case serving
        /// Only old numbers are left.
        case idle
    }

    private struct Row {
        /// The failures of the last minute, the latest first.
        var ongoing: [JSONValue] = []
        var stall: ClusterProblems.Row?
        private var agents: Int64 = 0
        private var nodes: [String] = []
        private var requests: Int64 = 0
        private var errors: Int64 = 0
        private var isFailing: Bool = false
        private var offlineSince: String = ""
        private var lostNode: String = ""
        private var lastFailure: JSONValue = .null
        /// The tunnels whose agent can't reach its service.
        private var impaired: [JSONValue] = []

        /// Adds what one node says of the endpoint.
        mutating func add(_ entry: JSONValue, _ node: String) {
            let here: Int64 = entry["agents"]?.integer ?? 0
            agents &+= here
            if here > 0 { nodes.append(node) }
            requests &+= entry["requests"]?.integer ?? 0
            errors &+= entry["errors"]?.integer ?? 0
            offlineSince = max(offlineSince, entry.text("offline_since"))
            lostNode = max(lostNode, entry.text("lost_node"))
            if entry.text("state") == "failing" { isFailing = true }
            if let last: JSONValue = entry["last_failure"], last.text("time") > lastFailure.text("time") { lastFailure = last }
        }

        mutating func add(tunnel: JSONValue) {
            if tunnel["going_away"] != .bool(true), tunnel["service"]?.string ?? "ok" != "ok" { impaired.append(tunnel) }
        }

        /// The latest failure that is not the endpoint's own: a token or a limit, for example.
        private var rejection: JSONValue? { ongoing.first { FailureCause(name: $0.text("cause"))?.isOfEndpoint != true } }

        var state: State {
            if agents == 0, !offlineSince.isEmpty { return .offline }
            if isFailing { return .failing }
            if stall != nil { return .stalled }
            if agents == 0 { return ongoing.isEmpty ? .idle : .unknown }
            return !impaired.isEmpty ? .impaired : rejection != nil ? .rejecting : .serving
        }

        /// Why the endpoint is in its state.
        private var reason: (cause: String, text: String) {
            let failure: JSONValue?
            switch state {
            case .serving, .idle: return ("", "")
            case .impaired:
                let cause: FailureCause = impaired[0].text("service") == "unhealthy" ? .serviceUnhealthy : .serviceUnreachable
                return ("\(cause.name)", "\(impaired.count) of \(agents) agents (\(impaired[0].text("agent_addr"))): \(cause.text)")
            case .stalled: return (stall?.kind ?? "", stall?.text ?? "")
            case .failing: failure = lastFailure
            case .offline where !lostNode.isEmpty && rejection == nil:
                return ("\(FailureCause.nodeUnreachable.name)", "its last agent was on node \(lostNode), which became unreachable")
            // A rejected agent explains why there is none.
            case .offline, .unknown, .rejecting: failure = rejection ?? ongoing.first { $0.text("cause") == "node_unreachable" }
            }
            return (failure?.text("cause") ?? "\(FailureCause.noAgent.name)", failure?.text("text") ?? "\(FailureCause.noAgent.text)")
        }

        /// A few failed requests are only a warning.
        func problem(_ name: String) -> ClusterProblems.Row? {
            guard state != .serving, state != .idle else { return nil }
            let own: [JSONValue] = ongoing.filter { FailureCause(name: $0.text("cause"))?.isOfEndpoint == true }
            let count: Int64 = own.reduce(0) { $0 &+ ($1["count"]?.integer ?? 0) }
            let since: String? =
                state == .offline ? offlineSince : state == .stalled ? stall?.since : ongoing.map { $0.text("since") }.min()
            return ClusterProblems.Row(
                isCritical: state == .failing && count >= 3 || state == .offline && (count > 0 || !lostNode.isEmpty), subject: name,
                isOfEndpoint: true, kind: reason.cause, since: since ?? "", text: reason.text)
        }

        func json(_ name: String) -> JSONValue {
            let (cause, text) = reason
            return .object([
                JSONMember("endpoint", .string(name)), JSONMember("state", .string("\(state)")), JSONMember("agents", .integer(agents)),
                JSONMember("nodes", .string(nodes.joined(separator: " "))), JSONMember("requests", .integer(requests)),
                JSONMember("errors", .integer(errors)),
                JSONMember("last_failure", .string(ongoing.first?.text("last") ?? lastFailure.text("time"))),
                JSONMember("offline_since", .string(agents == 0 ? offlineSince : "")),
                JSONMember("cause", .string(cause)), JSONMember("text", .string(text)),
            ])
        }
    }
}
