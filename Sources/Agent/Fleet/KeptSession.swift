// One session that takes calls: renews its token in time, and sends the agent's report when it changes or the server asks.

internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTunnels

/// Looks after one session until it ends.
final class KeptSession {
    private let line: SessionLine
    private let agent: FleetAgent
    private let loop: Loop
    /// The token that the server has, and the last one that it refused.
    private var token: String
    private var refused = ""
    /// When the token ends, by the server's word and the loop's clock.
    private var end = Instant.never
    private var warningLead: UInt64?
    private var renewal: CallbackTimer?
    private var reporter: CallbackTimer?
    private var isReporting = false
    private var reportsAgain = false

    init(_ line: SessionLine, _ agent: FleetAgent, loop: Loop) {
        self.line = line
        self.agent = agent
        self.loop = loop
        token = line.token
        renewal = CallbackTimer(loop) { [unowned self] in renew() }
        reporter = CallbackTimer(loop) { [unowned self] in sendReport() }
        line.rung = { [unowned self] in report() }
        tokenLasts(line.secondsLeft)
    }

    func close() { (renewal, reporter) = (nil, nil) }

    // MARK: The token

    private func tokenLasts(_ seconds: UInt64) {
        guard seconds > 0 else { return }
        let seconds = min(seconds, 100 * 365 * 86_400)
        end = loop.now + .seconds(Int64(seconds))
        warningLead = ExpiryWarning.lead(life: seconds)
        schedule()
    }

    /// Tries after a third of the time that is left. The spread keeps a fleet that connected together from renewing together.
    private func schedule() {
        let share = (end - loop.now) / 1_000 * Int(270 + Random.number() % 60)
        renewal?.schedule(after: min(max(share, .milliseconds(500)), agent.enrols ? .seconds(86_400) : .seconds(3_600)))
    }

    private func renew() {
        let left = UInt64(clamping: (end - loop.now).components.seconds)
        if let warningLead, left <= warningLead { agent.warnOfExpiry(token, in: .seconds(Int64(left))) }
        guard agent.enrols else { return offer(line.server.readableToken) }
        if let fresh = agent.freshToken, fresh != token { return offer(fresh) }
        agent.fetchToken(from: line.server) { [self] error in
            if let error { agent.renewalFailed(error.description) }
            offer(agent.freshToken)
        }
    }

    private func offer(_ next: String?) {
        guard let next, next != token, next != refused, !next.isEmpty else { return schedule() }
        line.call(JSONValue(fields: ["call": .string("renew"), "token": .string(next)]).documentBytes) { [self] bytes in
            let answer = bytes.flatMap(JSONValue.init(document:))
            guard let seconds = answer?["expires_in"]?.integer else {
                if let reason = answer?["error"]?.string {
                    refused = next
                    agent.renewalFailed(reason)
                }
                return schedule()
            }
            token = next
            if let credential = answer?["credential"]?.string { line.use(credential: credential) }
            tokenLasts(UInt64(clamping: seconds))
        }
    }

    // MARK: The report

    /// Sends the report soon.
    func report() {
        if isReporting { reportsAgain = true } else if reporter?.isScheduled == false { reporter?.schedule(after: .zero) }
    }

    private func sendReport() {
        (isReporting, reportsAgain) = (true, false)
        line.call(agent.report.documentBytes) { [self] bytes in
            isReporting = false
            guard let answer = bytes.flatMap(JSONValue.init(document:)) else { return reporter?.schedule(after: .seconds(3)) ?? () }
            if reportsAgain { report() }
            if let order = answer["order"] { agent.take(order) }
        }
    }
}
