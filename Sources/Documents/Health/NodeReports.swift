// What one node reports about endpoints, failures and problems.
//
// Times stay RFC 3339 texts here. They sort correctly, and go on to users as the node wrote them.

package import PikoBase
package import PikoJSON
package import PikoTelemetry

/// An endpoint's name in a report.
package struct ReportedName: Document {
    private(set) var endpoint = ""
    private(set) var tenant: String?

    package init() {}

    package init(whole name: String) {
        let slash = name.firstIndex(of: "/")
        endpoint = slash.map { String(name[$0...].dropFirst()) } ?? name
        tenant = slash.map { String(name[..<$0]) }
    }

    /// TENANT/ENDPOINT, or ENDPOINT.
    package var whole: String { tenant.map { "\($0)/\(endpoint)" } ?? endpoint }

    package mutating func map(_ fields: inout Fields) {
        fields.map("endpoint", &endpoint)
        fields.optional("tenant", &tenant)
    }
}

/// An element of /status/endpoints.
package struct EndpointEntry: Document {
    /// What the node's own counters say. `EndpointHealth` has the verdict.
    package enum State: String, FieldWord {
        case offline, failing, serving, elsewhere
    }

    package struct LastFailure: Document {
        package var cause = ""
        package var text = ""
        package var time = ""

        package init() {}

        package init(_ cause: FailureCause, at time: DateTime) {
            self.cause = "\(cause.name)"
            text = "\(cause.text)"
            self.time = time.text
        }

        package mutating func map(_ fields: inout Fields) {
            fields.map("cause", &cause)
            fields.map("text", &text)
            fields.map("time", &time)
        }
    }

    package var name = ReportedName()
    package var state = State.elsewhere
    package var agents: UInt64 = 0
    package var requests: UInt64 = 0
    package var errors: UInt64 = 0
    package var seconds = 0.0
    package var connections: UInt64 = 0
    package var bytesIn: UInt64 = 0
    package var bytesOut: UInt64 = 0
    package var offlineSince: String?
    package var failingSince: String?
    package var lostNode: String?
    package var lastFailure: LastFailure?
    package var user: String?
    package var offlineCause: LastFailure?
    package var isLockedOut: Bool?
    package var recentRequests: UInt64?
    package var recentErrors: UInt64?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        name.map(&fields)
        fields.map("state", &state)
        fields.map("agents", &agents)
        fields.map("requests", &requests)
        fields.map("errors", &errors)
        fields.map("seconds", &seconds)
        fields.map("connections", &connections)
        fields.map("bytes_in", &bytesIn)
        fields.map("bytes_out", &bytesOut)
        fields.optional("offline_since", &offlineSince)
        fields.optional("failing_since", &failingSince, "The time of its event failing, until it has recovered.")
        fields.optional("lost_node", &lostNode, "The unreachable node that had its last agent.")
        fields.optional("last_failure", &lastFailure)
        fields.optional("user", &user, "The invited user who owns an offline endpoint.")
        fields.optional("offline_cause", &offlineCause, "Why its last agent has gone.")
        fields.optional("locked_out", &isLockedOut, "Whether it is offline because of a suspension or revocation.")
        fields.optional("recent_requests", &recentRequests, "The requests and connections of the last minute, if there were any.")
        fields.optional("recent_errors", &recentErrors, "The errors among them.")
    }
}

/// An element of /status/failures.
package struct FailureEntry: Document {
    package var name = ReportedName()
    package var port = ""
    package var cause = ""
    package var text = ""
    package var count: UInt64 = 0
    package var since = ""
    package var last = ""
    package var isOngoing = false
    package var agentAddress: String?
    package var clientAddress: String?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        name.map(&fields)
        fields.map("port", &port)
        fields.map("cause", &cause)
        fields.map("text", &text)
        fields.map("count", &count)
        fields.map("since", &since)
        fields.map("last", &last)
        fields.map("ongoing", &isOngoing, "Whether it happened in the last minute.")
        fields.optional("agent_addr", &agentAddress)
        fields.optional("client_addr", &clientAddress)
    }

    /// Nil for a cause of a later version.
    var knownCause: FailureCause? { FailureCause(name: cause) }
    package var isOfAgent: Bool { port == "upstream" }
    package var explanation: String { isOfAgent ? "agent rejected: \(text)" : text }

    /// Adds up the entries of one kind, the latest first. Past failures stay apart from ongoing ones, so that `since` is right.
    package static func merged(_ entries: [FailureEntry]) -> [FailureEntry] {
        var merged: [FailureEntry] = []
        var places: [[String]: Int] = [:]
        for entry in entries.sorted(by: { $0.last > $1.last }) {
            let kind = [entry.name.whole, entry.port, entry.cause, "\(entry.isOngoing)"]
            if let place = places[kind] {
                merged[place].count &+= entry.count
                merged[place].since = min(merged[place].since, entry.since)
            } else {
                places[kind] = merged.count
                merged.append(entry)
            }
        }
        return merged
    }
}

extension Problem.Severity: FieldWord {}

/// An element of /status/problems.
package struct ProblemEntry: Document {
    package var kind = ""
    package var severity = Problem.Severity.warning
    package var otherNode: String?
    package var tokenTenant: String?
    package var tokenID: String?
    package var name = ReportedName()
    package var since = ""
    package var text = ""

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("problem", &kind)
        fields.map("severity", &severity)
        fields.optional("other_node", &otherNode)
        fields.optional("token_tenant", &tokenTenant)
        fields.optional("jti", &tokenID)
        name.map(&fields)
        fields.map("since", &since)
        fields.map("text", &text)
    }
}

/// The part of a tunnel's report that concerns health.
package struct TunnelEntry: Document {
    package enum Service: String, FieldWord {
        case ok, unhealthy, unreachable
    }

    package var name = ReportedName()
    package var agentAddress = ""
    package var isGoingAway = false
    package var service = Service.ok
    package var reportsDown: Bool?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        name.map(&fields)
        fields.map("agent_addr", &agentAddress)
        fields.map("going_away", &isGoingAway)
        fields.map("service", &service)
        fields.optional("reports_down", &reportsDown, "Whether the agent itself says that its service is down.")
    }
}

/// All of one node's reports.
package struct NodeReports: Document {
    package var node = ""
    package var endpoints: [EndpointEntry] = []
    package var failures: [FailureEntry] = []
    package var problems: [ProblemEntry] = []
    package var tunnels: [TunnelEntry] = []

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("node", &node)
        fields.map("endpoints", &endpoints)
        fields.map("failures", &failures)
        fields.map("problems", &problems)
        fields.map("tunnels", &tunnels)
    }

    /// Takes the list of a status route that names it.
    package mutating func read(_ report: JSONValue) {
        var fields = Fields(.read(report))
        map(&fields)
    }
}
