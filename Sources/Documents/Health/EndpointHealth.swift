// The one judge of an endpoint's health, for the commands and the page.

import PikoBase
package import PikoHelperJobs
package import PikoTelemetry
import PikoText

/// How an endpoint is, and why. An element of /status/health.
package struct Verdict: Document {
    /// The worst comes first.
    package enum State: String, FieldWord {
        /// Requests failed within the last minute, or all agents report that the service is down.
        case failing
        /// The last agent has left.
        case offline
        /// Requests wait unusually long.
        case stalled
        /// Clients or rejected agents use the name, but no agent has served it lately.
        case unknown
        /// Some agents can't reach their service, or a setting does not fit the endpoint.
        case impaired
        /// Clients or agents were rejected within the last minute.
        case rejecting
        case serving
        /// Only old numbers are left.
        case idle

        package var order: Int { Self.allCases.firstIndex(of: self) ?? 0 }
    }

    package var endpoint = ""
    package var state = State.serving
    package var severity: Problem.Severity?
    package var rank = 0
    package var cause = ""
    package var text = ""
    package var since: String?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("endpoint", &endpoint)
        fields.map("state", &state)
        fields.map("severity", &severity, "Null if nobody needs to act.")
        fields.map("rank", &rank, "If nodes can't share their reports, the verdict with the lowest rank counts.")
        fields.map("cause", &cause)
        fields.map("text", &text)
        fields.map("since", &since)
    }
}

/// What the nodes know of one endpoint.
package struct EndpointHealth {
    package let name: String
    package var agents: UInt64 = 0
    package private(set) var nodes: [String] = []
    package private(set) var requests: UInt64 = 0
    package private(set) var errors: UInt64 = 0
    /// The failures of the last minute, the latest first.
    var ongoing: [FailureEntry] = []
    var stall: ProblemEntry?
    /// The latest refusal of an agent, however old. A refused agent asks less and less often.
    var lastRefusal: FailureEntry?
    /// A setting that does not fit the endpoint, or a token that is about to expire.
    var mistake: ProblemEntry?
    /// The tunnels whose agent can't reach its service.
    var impaired: [TunnelEntry] = []
    /// A served name that clients may have meant.
    var similarName: String?
    private var isFailing = false
    private var recentRequests: UInt64 = 0
    private var recentErrors: UInt64 = 0
    private var isOfUser = false
    private var isLockedOut = false
    private var offlineCause: EndpointEntry.LastFailure?
    private var lastLoss: String?
    private var failingSince: String?
    private var lostNode: String?
    private var lastFailure = EndpointEntry.LastFailure()

    /// After this time, an offline endpoint that nobody asks for is no problem.
    private static let missedFor = Duration.seconds(900)
    /// Every public site gets these, and every planned restart cuts long streams.
    private static let everyday: [FailureCause?] = [.clientLeft, .clientTimeout, .invalidRequest, .loginRequired, .draining]
    /// What strangers cause when they try names.
    private static let probing: [FailureCause?] = everyday + [.noAgent, .misdirected]
    /// A guard has done its job: it has refused a stranger, or someone whom the operator has locked out.
    private static let guarding: [FailureCause?] = [
        .tokenMissing, .tokenMalformed, .tokenUnknownKey, .tokenSignature, .tokenRevoked, .unknownTenant, .tenantSuspended, .addressDenied,
        .loginDenied, .loginFailed, .crossOrigin, .authRefused, .bodyLimit, .webhookSignature, .disconnected,
    ]

    init(name: String) { self.name = name }

    mutating func add(_ entry: EndpointEntry, of node: String) {
        agents &+= entry.agents
        requests &+= entry.requests
        errors &+= entry.errors
        recentRequests &+= entry.recentRequests ?? 0
        recentErrors &+= entry.recentErrors ?? 0
        if entry.agents > 0 { nodes.append(node) }
        if entry.state == .failing { isFailing = true }
        if entry.user != nil { isOfUser = true }
        if entry.isLockedOut == true { isLockedOut = true }
        offlineCause = offlineCause ?? entry.offlineCause
        if let since = entry.offlineSince { lastLoss = max(lastLoss ?? "", since) }
        if let failure = entry.lastFailure, failure.time > lastFailure.time { lastFailure = failure }
        lostNode = lostNode ?? entry.lostNode
        failingSince = failingSince ?? entry.failingSince
    }

    package var offlineSince: String? { agents == 0 ? lastLoss : nil }
    package var lastFailureTime: String { ongoing.first?.last ?? lastFailure.time }

    package var state: Verdict.State {
        if offlineSince != nil { return .offline }
        if isFailing || isReportedDown { return .failing }
        if stall != nil { return .stalled }
        if agents == 0 { return ongoing.isEmpty ? .idle : .unknown }
        if !impaired.isEmpty || mistake != nil { return .impaired }
        return rejection == nil ? .serving : .rejecting
    }

    package func verdict(at now: UnixTime) -> Verdict {
        var verdict = Verdict()
        verdict.endpoint = name
        verdict.state = state
        verdict.severity = severity(at: now)
        (verdict.cause, verdict.text) = reason
        verdict.since = since
        // The severity decides, then the state, and then whether a reason is known.
        let level = [.critical, .warning, nil].firstIndex(of: verdict.severity) ?? 0
        verdict.rank = 100 * level + 10 * state.order + (rejection == nil ? 1 : 0)
        return verdict
    }

    /// When the state began. If the history has an event for it, that event's time counts.
    private var since: String? {
        switch state {
        case .offline: offlineSince
        case .failing: failingSince ?? ongoing.filter { $0.knownCause?.isOfEndpoint == true }.map(\.since).min()
        case .stalled: stall?.since
        default: ongoing.map(\.since).min() ?? mistake?.since
        }
    }

    /// The latest failure that is not the endpoint's own: a token or a limit, for example. Everyday failures must not hide it.
    private var rejection: FailureEntry? {
        let rejections = ongoing.filter { $0.knownCause?.isOfEndpoint != true }
        if agents == 0, let ofAgent = rejections.first(where: \.isOfAgent) { return ofAgent }
        return rejections.first { $0.isOfAgent || !Self.everyday.contains($0.knownCause) } ?? rejections.first
    }

    private var failedRequests: UInt64 { ongoing.filter { $0.knownCause?.isOfEndpoint == true }.reduce(0) { $0 &+ $1.count } }

    private var isReportedDown: Bool { agents > 0 && impaired.count(where: { $0.reportsDown == true }) >= agents }

    private var failureLevel: FailureLevel {
        // `failedRequests` may cover more than a minute. But only it counts for TCP.
        let failures = recentErrors > 0 ? min(recentErrors, failedRequests) : failedRequests
        return FailureLevel(failures: failures, requests: recentRequests, isReportedDown: isReportedDown)
    }

    private func hasFailure(beyond harmless: [FailureCause?]) -> Bool {
        ongoing.contains { failure in
            // The endpoint had an agent, so the refused one is probably no stranger.
            if failure.isOfAgent, offlineSince != nil { return true }
            if Self.guarding.contains(failure.knownCause) { return false }
            return failure.isOfAgent || failure.knownCause != .tokenEndpoint && !harmless.contains(failure.knownCause)
        }
    }

    private func severity(at now: UnixTime) -> Problem.Severity? {
        switch state {
        case .serving, .idle: nil
        case .failing: failureLevel >= .critical ? .critical : .warning
        case .stalled, .impaired: .warning
        case .rejecting: hasFailure(beyond: Self.everyday) ? .warning : nil
        case .unknown: hasFailure(beyond: Self.probing) || similarName != nil ? .warning : nil
        case .offline: offlineSeverity(at: now)
        }
    }

    private func offlineSeverity(at now: UnixTime) -> Problem.Severity? {
        if isLockedOut { return nil }
        let since = UnixTime(seconds: offlineSince.flatMap(InternetTime.seconds) ?? 0)
        let isRecent = now - since < Self.missedFor
        if lostNode != nil, isRecent { return .critical }
        // People close their shares, and their laptops.
        if isOfUser { return hasFailure(beyond: Self.everyday) ? .warning : nil }
        if failedRequests > 0 { return .critical }
        return isRecent || hasFailure(beyond: Self.everyday) ? .warning : nil
    }

    private var impairment: (cause: String, text: String) {
        let cause: FailureCause = impaired[0].service == .unhealthy ? .serviceUnhealthy : .serviceUnreachable
        return ("\(cause.name)", "\(impaired.count) of \(agents) agents (\(impaired[0].agentAddress)): \(cause.text)")
    }

    private var reason: (cause: String, text: String) {
        switch state {
        case .serving, .idle:
            return ("", "")
        case .impaired:
            if let mistake { return (mistake.kind, mistake.text) }
            return impairment
        case .stalled:
            return (stall?.kind ?? "", stall?.text ?? "")
        case .failing:
            return isFailing ? (lastFailure.cause, lastFailure.text) : impairment
        case .offline, .unknown, .rejecting:
            // A rejected agent explains why there is none.
            if let rejection, rejection.isOfAgent { return (rejection.cause, rejection.explanation) }
            if let offlineSince {
                if let lastRefusal, lastRefusal.last >= offlineSince { return (lastRefusal.cause, lastRefusal.explanation) }
                if let offlineCause { return (offlineCause.cause, offlineCause.text) }
            }
            if let rejection { return (rejection.cause, rejection.explanation) }
            if let lostNode {
                return ("\(FailureCause.nodeUnreachable.name)", "its last agent was on node \(lostNode), which became unreachable")
            }
            if let failure = ongoing.first(where: { $0.knownCause == .nodeUnreachable }) { return (failure.cause, failure.text) }
            let hint = similarName.map { "; an agent serves the similar name \($0)" } ?? ""
            return ("\(FailureCause.noAgent.name)", "\(FailureCause.noAgent.text)\(hint)")
        }
    }
}
