// `piko server status endpoints`, `problems` and `failures`: fetches the reports of all nodes, and prints what `ClusterHealth` finds.

import PikoDocuments
import PikoHelperJobs
import PikoHelpers
import PikoJSON
import PikoReactor
import PikoTelemetry

enum HealthCommands {
    static let endpointsPath = "/status/endpoints"
    static let problemsPath = "/status/problems"
    static let failuresPath = "/status/failures"

    private static let failuresMax = 100

    /// The nodes' own problems become warnings.
    static func endpoints(_ config: StatusConfig, warnings: inout String) throws(CommandFailure) -> JSONValue {
        let health = try ask(config, warnings: &warnings) { _, _ in }
        let hosts = HostNames(config)
        for (node, problem) in health.nodeProblems {
            warnings += Diagnosis.plain("warning: node \(hosts.label(node)): \(problem.text)") + "\n"
        }
        return .array(health.endpoints.map { row($0, hosts: config.output == .table ? hosts : nil) })
    }

    struct Findings {
        var problems: [JSONValue]
        var endpoints: [JSONValue]
        /// The nodes that did not answer.
        var silentNodes: Set<String>
    }

    /// The nodes' problems come first, because they often cause those of endpoints.
    static func problems(_ config: StatusConfig) throws(CommandFailure) -> Findings {
        var rows: [ProblemRow] = []
        var silentNodes: Set<String> = []
        var ignored = ""
        let hosts = HostNames(config)
        let health = try ask(config, warnings: &ignored) { node, reason in
            silentNodes.insert(node)
            let text = "this node doesn't answer (\(reason)); check its machine and network; \(PathAdvice.redundancy)" + hosts.suffix(node)
            rows.append(ProblemRow(severity: .critical, subject: "node \(node)", kind: Problem.Kind.nodeUnreachable.rawValue, text: text))
        }
        rows += health.nodeProblems.map { node, problem in
            let text = problem.text + (problem.tokenTenant == nil ? hosts.suffix(node) : "")
            let subject = problem.tokenTenant.map { "tenant \($0)" } ?? "node \(node)"
            return ProblemRow(severity: problem.severity, subject: subject, kind: problem.kind, since: problem.since, text: text)
        }
        for verdict in health.endpoints.map({ $0.verdict(at: now) }) {
            guard let severity = verdict.severity else { continue }
            let subject = "endpoint \(verdict.endpoint)"
            rows.append(
                ProblemRow(severity: severity, subject: subject, kind: verdict.cause, since: verdict.since ?? "", text: verdict.text))
        }
        let sorted = Problem.Severity.allCases.flatMap { severity in rows.filter { $0.severity == severity } }
        return Findings(problems: sorted.map(\.json), endpoints: health.endpoints.map { row($0, hosts: nil) }, silentNodes: silentNodes)
    }

    static func failures(_ config: StatusConfig, warnings: inout String) throws(CommandFailure) -> JSONValue {
        let entries = try ClusterNodes.ask(failuresPath, config, warnings: &warnings).flatMap { NodeReports($0.value).failures }
        return .array(FailureEntry.merged(entries).prefix(failuresMax).map(row))
    }

    private static var now: UnixTime { UnixTime(nanoseconds: SystemClock.unixNanoseconds) }

    /// `silent` is told of each node that doesn't answer.
    private static func ask(_ config: StatusConfig, warnings: inout String, silent: (String, String) -> Void) throws(CommandFailure)
        -> ClusterHealth
    {
        var all: [NodeReports] = []
        for (node, endpoints) in try ClusterNodes.ask(endpointsPath, config, warnings: &warnings, silent: silent) {
            var reports = NodeReports()
            reports.node = node
            reports.endpoints = (endpoints.array ?? []).map { EndpointEntry($0) }
            // The other reports are of use without it.
            if let problems = try? ClusterNodes.get(problemsPath, from: node, config) { reports.read(problems) }
            do throws(CommandFailure) {
                reports.read(try ClusterNodes.get(failuresPath, from: node, config))
                reports.read(try ClusterNodes.get("/status/upstream/tunnels", from: node, config))
            } catch {
                let name = HostNames(config).label(node)
                warnings += Diagnosis.plain("warning: node \(name): \(error.message); some causes may be missing") + "\n"
            }
            all.append(reports)
        }
        return ClusterHealth(all)
    }

    private static func row(_ endpoint: EndpointHealth, hosts: HostNames?) -> JSONValue {
        let verdict = endpoint.verdict(at: now)
        return JSONValue(fields: [
            "endpoint": endpoint.name.json,
            "state": verdict.state.json,
            "agents": endpoint.agents.json,
            "nodes": .string(endpoint.nodes.map { hosts?.label($0) ?? $0 }.joined(separator: " ")),
            "requests": endpoint.requests.json,
            "errors": endpoint.errors.json,
            "last_failure": endpoint.lastFailureTime.json,
            "offline_since": .string(endpoint.offlineSince ?? ""),
            "cause": verdict.cause.json,
            "text": verdict.text.json,
        ])
    }

    private static func row(_ failure: FailureEntry) -> JSONValue {
        JSONValue(fields: [
            "endpoint": failure.name.whole.json,
            "cause": failure.cause.json,
            "count": failure.count.json,
            "ongoing": failure.isOngoing.json,
            "since": failure.since.json,
            "last": failure.last.json,
            "from": .string(failure.agentAddress ?? failure.clientAddress ?? ""),
            "text": failure.explanation.json,
        ])
    }
}

private struct ProblemRow: Document {
    var severity = Problem.Severity.warning
    var subject = ""
    var kind = ""
    var since = ""
    var text = ""

    mutating func map(_ fields: inout Fields) {
        fields.map("severity", &severity)
        fields.map("subject", &subject)
        fields.map("problem", &kind)
        fields.map("since", &since)
        fields.map("text", &text)
    }
}
