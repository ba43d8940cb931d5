// Notices a hanging service long before its requests time out.
//
// Long polls and slow completions wait too. So an endpoint that has recently answered after a long wait may take that long again.

import PikoBase
import PikoMemory
import PikoTelemetry
import PikoTransport
import PikoWire

/// The endpoints whose requests wait unusually long at this worker's agents.
struct StallWatch {
    /// A request that an agent has, without a response so far.
    struct Wait {
        var endpoint: String
        var since: Instant
        var isAgentSilent = false
    }

    /// Requests in a row whose clients gave up waiting.
    private struct Abandoned {
        var since: Instant
        var last: Instant
        var count = 0
    }

    static let stallTimeout = Duration.seconds(10)
    /// Beyond this, further endpoints get the default timeout and are not listed.
    static let endpointsMax = 256
    private static let slowMemory = Duration.seconds(900)
    private static let abandonedMemory = Duration.seconds(60)
    private static let abandonedMin = 3

    private var slowest: [String: (wait: Duration, at: Instant)] = [:]
    private var abandoned: [String: Abandoned] = [:]

    /// The service has answered a request after `wait`.
    mutating func answered(_ endpoint: @autoclosure () -> String, after wait: Duration, at now: Instant) {
        if !abandoned.isEmpty { abandoned[endpoint()] = nil }
        guard wait >= Self.stallTimeout else { return }
        forget(at: now)
        let name = endpoint()
        guard slowest[name].map({ wait * 5 / 4 >= $0.wait }) ?? (slowest.count < Self.endpointsMax) else { return }
        slowest[name] = (max(wait, slowest[name]?.wait ?? .zero), now)
    }

    /// A client left before any response.
    mutating func gaveUp(_ wait: Wait, at now: Instant) {
        guard now - wait.since >= .seconds(1) else { return }
        forget(at: now)
        guard abandoned[wait.endpoint] != nil || abandoned.count < Self.endpointsMax else { return }
        var entry = abandoned[wait.endpoint] ?? Abandoned(since: wait.since, last: now)
        entry.last = now
        entry.count += 1
        abandoned[wait.endpoint] = entry
    }

    private mutating func forget(at now: Instant) {
        for (name, entry) in slowest where now - entry.at > Self.slowMemory { slowest[name] = nil }
        for (name, entry) in abandoned where now - entry.last > Self.abandonedMemory { abandoned[name] = nil }
    }

    /// One problem for each stalled endpoint. `waits`: the requests that wait now.
    mutating func problems(_ waits: [Wait], at now: Instant, unixSeconds: UInt64) -> [Problem] {
        forget(at: now)
        let given = abandoned.filter { $0.value.count >= Self.abandonedMin && $0.value.last - $0.value.since >= Self.stallTimeout }
        var longest: [String: Wait] = [:]
        for wait in waits + given.map({ Wait(endpoint: $0.key, since: $0.value.since) }) {
            let usual = slowest[wait.endpoint].map { $0.wait * 5 / 4 } ?? Self.stallTimeout
            guard now - wait.since >= usual, wait.since < longest[wait.endpoint]?.since ?? .never else { continue }
            longest[wait.endpoint] = wait
        }
        return longest.values.sorted { $0.since < $1.since }.prefix(Self.endpointsMax).map { wait in
            let seconds = UInt64((now - wait.since).components.seconds)
            let text =
                wait.isAgentSilent
                ? "requests are waiting for an agent that doesn't answer; check the agent's machine and network"
                : "requests have waited \(Diagnosis.span(seconds)) for the service to answer; check whether it hangs"
            return Problem(
                wait.isAgentSilent ? .agentStalled : .serviceStalled, .warning, of: .endpoint(wait.endpoint),
                since: unixSeconds - min(seconds, unixSeconds), text)
        }
    }
}

extension StallWatch.Wait {
    /// Nil unless one of this worker's agents has the whole request and owes its response. Other workers and nodes judge their own.
    init?(_ client: ProxyConnection) {
        guard let agent = client.router.route.servedBy, let endpoint = client.request.target.serving, client.summary.status == 0,
            !client.hasBodyToSend, !client.head.isGRPC, !client.isRouting
        else { return nil }
        let isSilent = agent.place.flatMap(client.port.agents.load)?.traits.contains(.silent) ?? false
        self.init(endpoint: endpoint.name, since: max(client.summary.waitBegan, client.load.resumedAt), isAgentSilent: isSilent)
    }
}
