// Keeps a wrong password from locking the user's account at a proxy. A company's directory often locks it after five failures, and each
// connection of each listener would be one. No I/O.

internal import PikoBase
internal import PikoConfig

/// Shared by all connections of one configuration. Other credentials start afresh.
final class ProxyLogins {
    enum Decision: Equatable {
        case send
        /// Another connection is trying these credentials.
        case wait
        /// The proxy has rejected them, and their next trial is not due.
        case withhold
    }

    /// What became of a request for a tunnel.
    enum Outcome {
        case accepted
        case rejected
        /// It failed for another reason than its credentials.
        case unknown
    }

    private enum State {
        case untried
        case onTrial(until: Instant)
        case accepted
        case rejected(until: Instant)
    }

    private struct Login {
        let proxy: OutboundProxy
        var state = State.untried
        var rejections = 0
    }

    /// After each rejection in a row. The last one repeats.
    private static let pauses: [Duration] = [.seconds(30), .seconds(300), .seconds(1_800), .seconds(3_600)]
    /// A trial that takes longer no longer holds the others back.
    private static let trialTimeMax = Duration.seconds(3)
    /// HTTP_PROXY and HTTPS_PROXY may differ.
    private static let loginsMax = 2

    private var logins: [Login] = []

    func decide(_ proxy: OutboundProxy, now: Instant) -> Decision {
        guard proxy.credentials != nil else { return .send }
        let index = place(of: proxy)
        switch logins[index].state {
        case .accepted: return .send
        case .onTrial(let until) where now < until: return .wait
        case .rejected(let until) where now < until: return .withhold
        case .untried, .onTrial, .rejected:
            logins[index].state = .onTrial(until: now + Self.trialTimeMax)
            return .send
        }
    }

    func note(_ outcome: Outcome, from proxy: OutboundProxy, now: Instant) {
        let index = place(of: proxy)
        // Connections that began together count as one rejection.
        if case .rejected = logins[index].state { return }
        if outcome == .rejected {
            let pause = Self.pauses[min(logins[index].rejections, Self.pauses.count - 1)]
            logins[index].state = .rejected(until: now + pause)
            logins[index].rejections += 1
        } else if outcome == .accepted {
            logins[index].state = .accepted
            logins[index].rejections = 0
        } else if case .onTrial = logins[index].state {
            logins[index].state = .untried
        }
    }

    private func place(of proxy: OutboundProxy) -> Int {
        if let index = logins.firstIndex(where: { $0.proxy == proxy }) { return index }
        if logins.count == Self.loginsMax { logins.removeFirst() }
        logins.append(Login(proxy: proxy))
        return logins.count - 1
    }
}
