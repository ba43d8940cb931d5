// How the waits of a tunnel depend on the sessions beside it: its own old one, and those of the listener's other tunnels.

import PikoBase
import Testing

@testable import PikoTunnels

private struct Tunnel {
    var machine: ListenerMachine
    var now = Instant(nanoseconds: 0)

    init(seed: UInt64 = 1) {
        machine = ListenerMachine(seed: seed)
        send(.start)
    }

    /// The wait that follows the event, if any.
    @discardableResult
    mutating func send(_ event: ListenerMachine.Event) -> Duration? {
        guard case .wait(let wait) = machine.handle(event, now: now) else { return nil }
        return wait
    }

    /// Refuses its attempts for that long, and leaves it waiting. Returns the waits.
    @discardableResult
    mutating func refuse(status: Int, isSpare: Bool, for time: Duration) -> [Duration] {
        let end = now + time
        var waits: [Duration] = []
        while let wait = send(.failed(.refused(status: status), isSpare: isSpare)) {
            waits.append(wait)
            guard now + wait < end else { break }
            now = now + wait
            send(.timerFired)
        }
        return waits
    }
}

@Suite struct SpareTunnelTests {
    @Test(arguments: [401, 429, 503], [false, true])
    func theLossOfAWorkingSessionStartsAFreshBackoff(status: Int, isConnecting: Bool) throws {
        var waits: Set<Duration> = []
        for seed: UInt64 in 1...5 {
            var tunnel = Tunnel(seed: seed)
            tunnel.send(.opened)
            tunnel.now = tunnel.now + .seconds(60)
            tunnel.send(.peerWentAway)
            tunnel.refuse(status: status, isSpare: false, for: .seconds(86_400))
            if isConnecting { tunnel.send(.timerFired) }
            var wait = tunnel.send(.lost)
            if isConnecting { wait = tunnel.send(.failed(.refused(status: 429))) }
            waits.insert(try #require(wait))
        }
        // Each agent of a fleet has its own jitter.
        #expect(waits.count == 5)
        #expect(waits.allSatisfy { $0 >= .milliseconds(100) && $0 <= .milliseconds(110) })
    }

    @Test func aSpareTunnelIsEagerForTenMinutes() {
        var tunnel = Tunnel()
        let restart = tunnel.refuse(status: 503, isSpare: true, for: .seconds(600))
        #expect(restart.allSatisfy { $0 < .seconds(17) })
        tunnel.send(.timerFired)
        let day = tunnel.refuse(status: 503, isSpare: true, for: .seconds(86_400))
        #expect(day.count < 750 && day.allSatisfy { $0 <= .seconds(132) })
    }

    @Test func thePartnersLeavingStartsTheTenMinutesOver() throws {
        var tunnel = Tunnel()
        tunnel.refuse(status: 503, isSpare: true, for: .seconds(3_600))
        let wait = tunnel.send(.partnerLeft)
        #expect(try #require(wait) <= .milliseconds(110))
        tunnel.send(.timerFired)
        let waits = tunnel.refuse(status: 503, isSpare: true, for: .seconds(600))
        #expect(waits.allSatisfy { $0 < .seconds(17) })
    }

    @Test func aTunnelThatIsNoSpareKeepsItsWait() {
        var tunnel = Tunnel()
        tunnel.refuse(status: 401, isSpare: false, for: .seconds(3_600))
        let wait = tunnel.send(.partnerLeft)
        #expect(wait == nil)
    }
}
