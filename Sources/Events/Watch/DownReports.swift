// Combines what each node hears from its agents into "all agents report that the service is down". Pure.

import PikoBase
import PikoFeatureSeam
import PikoHelperJobs

/// A node repeats its report on each tick, for as long as all of its agents of the endpoint agree.
struct DownReports {
    struct Report {
        let cause: FailureCause
        let time: UnixTime
    }

    /// By endpoint and node.
    private var reports: [ExactName: [String: Report]] = [:]

    /// The nodes don't tick together.
    private static let lifetime = Duration.seconds(8)

    var count: Int { reports.count }

    mutating func note(_ report: Report, of endpoint: String, from node: String) {
        reports[endpoint, default: [:]][node] = report
    }

    /// The endpoints that all of their nodes report, each with its oldest report.
    mutating func unanimous(at now: UnixTime, nodes: (_ endpoint: String) -> [String]) -> [ExactName: Report] {
        reports = reports.mapValues { $0.filter { now - $0.value.time < Self.lifetime } }.filter { !$0.value.isEmpty }
        var found: [ExactName: Report] = [:]
        for (name, byNode) in reports {
            let holders = nodes(name.text)
            let given = holders.compactMap { byNode[$0] }
            if given.count == holders.count { found[name] = given.min { $0.time < $1.time } }
        }
        return found
    }
}
