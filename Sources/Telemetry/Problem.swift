// Something that needs an operator's attention now, as `/status/problems` reports it.

public import PikoJSON

/// A current fault or warning.
public struct Problem: Equatable, Sendable {
    /// The raw value is the word in the status route, the log and the metric.
    public enum Kind: String, CaseIterable, Sendable {
        case certificate
        case stateFolder = "state_dir"
        case stateLost = "state_lost"
        case records
        case configuration
        case descriptorLimit = "descriptor_limit"
        case overloaded
        case workerStalled = "worker_stalled"
        case workerFailed = "worker_failed"
        case oldWorkers = "old_workers"
        case logDropped = "log_dropped"
        case nodeLost = "node_lost"
        case oldNode = "old_node"
        case duplicateDevice = "duplicate_device"
        case nodeUnreachable = "node_unreachable"
        case serviceStalled = "service_stalled"
        case agentStalled = "agent_stalled"
        case tokenExpiring = "token_expiring"
        case events
        case webhook
    }

    public enum Severity: String, CaseIterable, Sendable {
        case critical, warning
    }

    /// What has the problem.
    public enum Subject: Equatable, Sendable {
        case thisNode
        case node(String)
        /// `ENDPOINT` or `TENANT/ENDPOINT`.
        case endpoint(String)
        case token(tenant: String, id: String)
    }

    public var kind: Kind
    public var severity: Severity
    public var subject: Subject
    /// What happened, and what to do.
    public var text: String
    /// In seconds since 1970.
    public var since: UInt64
    /// If false, it is only listed.
    public var makesEvent = true

    public init(_ kind: Kind, _ severity: Severity, of subject: Subject = .thisNode, since: UInt64, _ text: String) {
        self.kind = kind
        self.severity = severity
        self.subject = subject
        self.since = since
        self.text = text
    }

    public var json: JSONValue {
        var members = [JSONMember("problem", .string(kind.rawValue)), JSONMember("severity", .string(severity.rawValue))]
        switch subject {
        case .thisNode: break
        case .node(let name): members.append(JSONMember("other_node", .string(name)))
        // Older readers would take a member "tenant" for a part of an endpoint's name.
        case .token(let tenant, let id): members += [JSONMember("token_tenant", .string(tenant)), JSONMember("jti", .string(id))]
        case .endpoint(let name):
            let parts = name.split(separator: "/", maxSplits: 1)
            members.append(JSONMember("endpoint", .string(String(parts.last ?? ""))))
            if parts.count == 2 { members.append(JSONMember("tenant", .string(String(parts[0])))) }
        }
        return .object(members + [JSONMember("since", .string(Timestamp.text(unixSeconds: since))), JSONMember("text", .string(text))])
    }
}
