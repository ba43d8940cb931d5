// How often a listener tries again while its link is down, or while it is refused.

import PikoBase
import PikoReactor
import Testing

@testable import PikoTunnels

@Suite struct OutageTests {
    private typealias Failure = ListenerMachine.ConnectFailure
    private static let start = Instant(nanoseconds: 0)

    /// Each failure's time, and the wait after it.
    private func waits(_ failure: Failure, for time: Duration) -> [(age: Duration, wait: Duration)] {
        var machine = ListenerMachine(seed: 1)
        var age = Duration.zero
        var found: [(age: Duration, wait: Duration)] = []
        _ = machine.handle(.start, now: Self.start)
        while age < time, case .wait(let wait) = machine.handle(.failed(failure), now: Self.start + age) {
            found.append((age, wait))
            age += wait
            _ = machine.handle(.timerFired, now: Self.start + age)
        }
        return found
    }

    @Test func aMonthOfRefusalsTakesFewAttempts() {
        for failure: Failure in [.refused(status: 401), .refused(status: 403), .refused(status: 429)] {
            let month = waits(failure, for: .seconds(31 * 86_400))
            #expect((700...800).contains(month.count))
            #expect(month.allSatisfy { $0.wait <= max(.seconds(17), $0.age / 9) })
        }
    }

    @Test func aSuspendedAgentWaitsAtMostTenMinutes() {
        let day = waits(.suspended, for: .seconds(86_400))
        #expect(day.count < 250 && day.allSatisfy { $0.wait < .seconds(600) })
    }

    @Test func aLinkOrServerThatReturnsIsFoundSoon() {
        #expect(waits(.unreachable, for: .seconds(300)).allSatisfy { $0.wait < .seconds(6) })
        for failure: Failure in [.unreachable, .refused(status: 502), .refused(status: 503)] {
            #expect(waits(failure, for: .seconds(7_200)).allSatisfy { $0.wait < .seconds(17) })
        }
    }

    @Test func timeWithoutAnAnswerIsNoRefusal() {
        var outage = Outage()
        var backoff = Backoff(seed: 1)
        let failures: [Failure] = [.refused(status: 404), .unreachable, .refused(status: 404)]
        for (hour, failure) in failures.enumerated() {
            let wait = outage.wait(after: failure, &backoff, now: Self.start + .seconds(hour * 3_600))
            #expect(wait < .seconds(17) && !outage.isLongRefusal)
        }
    }

    @Test func aSuspensionDiffersFromADrain() {
        #expect(ConnectError(status: 503, text: "", cause: .tokenRevoked).failure == .suspended)
        #expect(ConnectError(status: 503, text: "", cause: .tenantSuspended).failure == .suspended)
        #expect(ConnectError(status: 503, text: "", cause: .draining).failure == .draining)
        #expect(ConnectError(status: 503, text: "status 503: too many tunnels").failure == .refused(status: 503))
    }

    @Test func theCauseCountsAndNotTheText() {
        let error = ConnectError(status: 503, text: "status 503: user suspended: draining", cause: .tunnelLimit)
        #expect(error.failure == .refused(status: 503))
    }

    @Test func aDrainedNodeGetsTwoAttemptsAfterEachWait() {
        let hour = waits(.draining, for: .seconds(3_600)).map(\.wait)
        let (returns, others) = (stride(from: 0, to: hour.count, by: 2), stride(from: 21, to: hour.count, by: 2))
        #expect(returns.allSatisfy { hour[$0] < .milliseconds(200) })
        #expect(others.allSatisfy { hour[$0] >= .seconds(15) })
    }

    @Test func onlyARefusalOfTheWholeTokenIsALockout() {
        #expect(ConnectError(status: 503, text: "", cause: .tokenRevoked).isLockout)
        #expect(ConnectError(status: 401, text: "", cause: .tokenRevoked).isLockout)
        #expect(!ConnectError(status: 401, text: "status 401: endpoint not permitted").isLockout)
    }

    @Test func aNewTokenEndsALongWait() throws {
        var token = "old"
        var retries = 0
        let timer = RetryTimer(try Loop(backend: .epoll), token: { token }, retry: { retries += 1 })
        timer.wait(.seconds(3_600))
        timer.fired()
        #expect(retries == 0 && timer.isWaitingLong)
        token = "new"
        timer.fired()
        #expect(retries == 1)
    }

    /// A proxy's 404 may mean a wrong URL, which waiting does not mend.
    @Test(arguments: [(403, false), (404, false), (407, false), (408, true), (429, true), (502, true), (521, true)])
    func onlySomeAnswersOfAProxyPassByThemselves(status: Int, isTransient: Bool) {
        #expect(ConnectError(status: status, text: "", isForeign: true).isTransient == isTransient)
    }
}
