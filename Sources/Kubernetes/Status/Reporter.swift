// Decides which statuses and Events to write. Pure: the objects, the plan, the tunnels' states and the time go in.
//
// Every replica writes, and there is no leader. Replicas agree on the plan, but one may be connected while another is not. So a replica
// repeats its own failure only rarely, and a connected replica soon corrects it.

internal import PikoAgent
internal import PikoBase

/// How a write ended.
enum WriteResult {
    case done
    /// The object has changed meanwhile, and the watch will bring its new version.
    case outdated
    case failed
}

/// Remembers what this replica has written.
struct Reporter {
    /// A reconnect that takes less than this is not reported.
    static let failureGrace = Duration.seconds(5)
    /// The time before the same status is written again.
    static let repeatTime = Duration.seconds(10)
    static let failureRepeatTime = Duration.seconds(300)
    /// Kubernetes deletes an Event after an hour.
    static let eventRepeatTime = Duration.seconds(3_660)
    static let eventsMax = 10

    private struct Record {
        var uid: String
        var written: (status: ObjectStatus, repeatAt: Instant)?
        /// The address that this replica last wanted an Ingress to have.
        var address: ObjectStatus?
        /// When each current Event may be sent again.
        var events: [String: Instant] = [:]
        /// Failed writes in a row.
        var failures = 0
    }

    let ingressAddress: String
    private var records: [ObjectKey: Record] = [:]
    private var failingSince: [String: Instant] = [:]
    /// When `writes` may have more to say, even if nothing changes.
    private(set) var nextLook = Instant.never

    init(ingressAddress: String) { self.ingressAddress = ingressAddress }

    /// The writes that are due. They stay due until `began` is called.
    mutating func writes(_ cluster: Cluster, _ plan: Plan, _ states: [String: EndpointState], now: Instant) -> [Write] {
        nextLook = .never
        let states = settled(states, now: now)
        let previous = records
        records = [:]
        var writes: [Write] = []
        let objects = cluster.services.values.map { ($0.metadata, $0.status) } + cluster.ingresses.values.map { ($0.metadata, $0.status) }
        for (object, observed) in objects {
            var record = previous[object.key].flatMap { $0.uid == object.uid ? $0 : nil } ?? Record(uid: object.uid)
            if let outcome = plan.outcomes[object.key] {
                writes += report(outcome, states, of: object, observed: observed, &record, now: now)
            } else if observed != .empty, object.key.kind == .service || record.address == observed || observed.hasRecords {
                // An Ingress of another class keeps its status, unless this controller put it there.
                if isDue(.empty, record, now: now) { writes.append(Write(object: object, content: .status(.empty))) }
            } else if let refusal = cluster.ingresses[object.key]?.refusal {
                writes += events([(refusal.message, refusal)], of: object, &record, now: now)
            } else {
                continue
            }
            records[object.key] = record
        }
        // A write that keeps failing must not hold up the others.
        let hasFailed: (Write) -> Bool = { [records] in records[$0.object.key]?.failures != 0 }
        return writes.filter { !hasFailed($0) } + writes.filter(hasFailed)
    }

    mutating func began(_ write: Write, now: Instant) {
        switch write.content {
        case .status(let status):
            records[write.object.key]?.written = (status, now + (Self.isFailure(status) ? Self.failureRepeatTime : Self.repeatTime))
        case .event(let name, _):
            records[write.object.key]?.events[name] = now + Self.eventRepeatTime
        }
    }

    /// A write without effect becomes due again if it is still needed. The delay doubles with each failure, up to about five minutes.
    mutating func ended(_ write: Write, _ result: WriteResult, now: Instant) {
        let failures = records[write.object.key]?.failures ?? 0
        records[write.object.key]?.failures = result == .failed ? failures + 1 : 0
        guard result != .done else { return }
        let delay = result == .failed ? Duration.seconds(5 << min(failures, 6)) : .milliseconds(500)
        switch write.content {
        case .status(let status): records[write.object.key]?.written = (status, now + delay)
        case .event(let name, _): records[write.object.key]?.events[name] = now + delay
        }
    }

    /// Treats an endpoint as connecting until it has failed for a while.
    private mutating func settled(_ states: [String: EndpointState], now: Instant) -> [String: EndpointState] {
        let previous = failingSince
        failingSince = [:]
        var result = states
        for case (let endpoint, .failed) in states {
            let since = previous[endpoint] ?? now
            failingSince[endpoint] = since
            if !hasCome(since + Self.failureGrace, now: now) { result[endpoint] = .connecting }
        }
        return result
    }

    private mutating func report(
        _ outcome: Plan.Outcome, _ states: [String: EndpointState], of object: Metadata, observed: ObjectStatus, _ record: inout Record,
        now: Instant
    ) -> [Write] {
        // Each has the text that identifies its Event. The message of a failure may differ between attempts and replicas.
        var complaints = outcome.complaints.map { (identity: $0.message, complaint: $0) }
        for endpoint in outcome.endpoints {
            guard case .failed(let text)? = states[endpoint] else { continue }
            complaints.append((endpoint, Complaint(ObjectStatus.notConnected, "endpoint \(endpoint): \(text)")))
        }
        // A notice must not push a failure out of the Events, or take its place in the condition.
        let failures = complaints.filter { !$0.complaint.isNotice }
        complaints = failures + complaints.filter(\.complaint.isNotice)
        var writes = events(complaints, of: object, &record, now: now)
        let known = status(of: object.key.kind, outcome, states, complaint: failures.first?.complaint)
        // What an Ingress holds does not depend on a tunnel. An outdated record would let it take a host back.
        let hasOtherRecords = observed.held != outcome.held || observed.unsupported != outcome.unsupported
        let isOutdated = observed.isFromController(at: ingressAddress) && hasOtherRecords
        guard let wanted = known ?? (isOutdated ? address(for: outcome) : nil) else { return writes }
        if case .address = wanted { record.address = wanted }
        if !Self.isSame(wanted, observed), isDue(wanted, record, now: now) {
            writes.append(Write(object: object, content: .status(wanted)))
        }
        return writes
    }

    private mutating func events(
        _ complaints: [(identity: String, complaint: Complaint)], of object: Metadata, _ record: inout Record, now: Instant
    ) -> [Write] {
        var writes: [Write] = []
        let sent = record.events
        record.events = [:]
        for (identity, complaint) in complaints.prefix(Self.eventsMax) {
            let name = "piko-" + Digest.text("\(object.uid) \(complaint.reason) \(identity)")
            guard record.events.updateValue(sent[name] ?? now, forKey: name) == nil else { continue }
            if hasCome(sent[name] ?? now, now: now) { writes.append(Write(object: object, content: .event(name: name, complaint))) }
        }
        return writes
    }

    /// Nil if this replica can't tell.
    private func status(of kind: ObjectKind, _ outcome: Plan.Outcome, _ states: [String: EndpointState], complaint: Complaint?)
        -> ObjectStatus?
    {
        for endpoint in outcome.endpoints {
            guard case .connected(let url)? = states[endpoint] else { continue }
            if kind == .ingress { return address(for: outcome) }
            return .condition(reason: ObjectStatus.connected, message: "endpoint \(endpoint)" + (url.map { " at \($0)" } ?? ""))
        }
        // An Ingress keeps its address while this replica fails: another may serve it, and external-dns would delete its records.
        if kind == .ingress { return outcome.endpoints.isEmpty ? .empty : nil }
        if outcome.endpoints.contains(where: { states[$0] ?? .connecting == .connecting }) { return nil }
        return complaint.map { .condition(reason: $0.reason, message: $0.message) }
    }

    private func address(for outcome: Plan.Outcome) -> ObjectStatus {
        .address(ingressAddress, held: outcome.held, unsupported: outcome.unsupported)
    }

    private mutating func isDue(_ status: ObjectStatus, _ record: Record, now: Instant) -> Bool {
        guard let written = record.written, Self.isSame(written.status, status) else { return true }
        return hasCome(written.repeatAt, now: now)
    }

    private mutating func hasCome(_ time: Instant, now: Instant) -> Bool {
        if time > now { nextLook = min(nextLook, time) }
        return time <= now
    }

    private static func isFailure(_ status: ObjectStatus) -> Bool {
        if case .condition(ObjectStatus.notConnected, _) = status { true } else { false }
    }

    private static func isSame(_ one: ObjectStatus, _ other: ObjectStatus) -> Bool { one == other || (isFailure(one) && isFailure(other)) }
}
