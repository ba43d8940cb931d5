// Merges the reports of nodes into the health of each endpoint, and the problems of the nodes.

import PikoConfig
package import PikoHelperJobs
import PikoTelemetry

/// What the reports of several nodes say together.
package struct ClusterHealth {
    /// Those with problems come first.
    package private(set) var endpoints: [EndpointHealth] = []
    /// The oldest first, each with the node that it is about.
    package private(set) var nodeProblems: [(node: String, problem: ProblemEntry)] = []

    /// How many pairs of names are compared to find typos. Strangers choose the unknown ones.
    private static let comparisonsMax = 2_000

    /// `agents`: the routing table's counts, for reports that leave out healthy endpoints.
    package init(_ reports: [NodeReports], agents: [String: UInt64] = [:]) {
        var found: [String: EndpointHealth] = [:]
        for report in reports {
            for entry in report.endpoints {
                let name = entry.name.whole
                found[name, default: EndpointHealth(name: name)].add(entry, of: report.node)
            }
            for tunnel in report.tunnels where !tunnel.isGoingAway && tunnel.service != .ok {
                let name = tunnel.name.whole
                found[name, default: EndpointHealth(name: name)].impaired.append(tunnel)
            }
        }
        for failure in FailureEntry.merged(reports.flatMap(\.failures)) where failure.isOngoing {
            let name = failure.name.whole
            if !name.isEmpty { found[name, default: EndpointHealth(name: name)].ongoing.append(failure) }
        }
        for failure in reports.flatMap(\.failures).filter(\.isOfAgent).sorted(by: { $0.last < $1.last }) {
            found[failure.name.whole]?.lastRefusal = failure
        }
        for (node, problem) in Self.distinctProblems(in: reports) {
            let name = problem.name.whole
            if name.isEmpty {
                nodeProblems.append((problem.otherNode ?? node, problem))
            } else if [.configuration, .tokenExpiring].contains(Problem.Kind(rawValue: problem.kind)) {
                found[name, default: EndpointHealth(name: name)].mistake = problem
            } else {
                found[name, default: EndpointHealth(name: name)].stall = problem
            }
        }
        for (name, count) in agents { found[name]?.agents = count }
        let byState = Dictionary(grouping: found.values, by: \.state)
        endpoints = Verdict.State.allCases.flatMap { (byState[$0] ?? []).sorted { $0.name < $1.name } }
        findTypos(among: Set(agents.keys).union(endpoints.filter { $0.agents > 0 }.map(\.name)))
    }

    private mutating func findTypos(among served: Set<String>) {
        let unknown = endpoints.indices.filter { endpoints[$0].state == .unknown }
        for index in unknown.prefix(Self.comparisonsMax / max(served.count, 1)) {
            // A tenant's name must not make its endpoints look alike.
            let name = ReportedName(whole: endpoints[index].name)
            let siblings = served.map(ReportedName.init(whole:)).filter { $0.tenant == name.tenant }
            endpoints[index].similarName = NearestName.find(name.endpoint, among: siblings.map(\.endpoint).sorted())
        }
    }

    /// Several workers and nodes may report the same about an endpoint or another node. The earliest report stands for all.
    private static func distinctProblems(in reports: [NodeReports]) -> [(node: String, problem: ProblemEntry)] {
        let all = reports.flatMap { report in report.problems.map { (node: report.node, problem: $0) } }
        var seen: Set<[String]> = []
        return all.sorted { $0.problem.since < $1.problem.since }.filter { _, problem in
            let subject = problem.otherNode ?? problem.name.whole
            return subject.isEmpty || seen.insert([problem.kind, subject]).inserted
        }
    }
}

/// The answer of /status/cluster/health.
package struct ClusterVerdicts: Document {
    private var now: DateTime?
    private var nodes: [String] = []
    private var verdicts: [Verdict] = []

    package init() {}

    package init(_ verdicts: [Verdict], by reports: [NodeReports], at time: UnixTime) {
        now = DateTime(time)
        nodes = reports.map(\.node)
        self.verdicts = verdicts
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("now", &now)
        fields.map("nodes", &nodes, "The nodes whose reports were judged.")
        fields.map("verdicts", &verdicts)
    }
}
