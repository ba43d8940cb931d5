// Which addresses of a cluster's name are tried, and when. The nodes a, b and c have IPv4 addresses; A, B and C are their IPv6 addresses.

import PikoBase
import PikoReactor
import Testing

@testable import PikoTunnels

private let start = Instant(nanoseconds: 1)

private func address(_ name: Character) -> SocketAddress {
    let number = name.asciiValue ?? 0
    let host = name.isUppercase ? "2001:db8::\(number)" : "192.0.2.\(number)"
    return SocketAddress(address: host, port: 443) ?? SocketAddress(ipv4: 0, port: 0)
}

/// A dash is the short delay, and three dots are the head start.
private func text(_ plan: DialPlan) -> String {
    let pauses = [DialMachine.stagger: "-", NodeChoice.headStart: "..."]
    var text = ""
    for step in plan.steps {
        text += pauses[step.delay] ?? ""
        text += "abcABC".filter { address($0) == step.address }
    }
    return text
}

private func plan(_ choice: NodeChoice, _ names: String, home: Character? = nil, after time: Duration = .zero) -> String {
    text(choice.nearest(of: names.map(address), home: home.map(address), now: start + time))
}

@Suite struct NodeChoiceTests {
    @Test(arguments: [
        ("cab", "", "cab"), ("AaBb", "", "AB-ab"), ("abc", "a", "bc...a"), ("abc", "ba", "c...b...a"), ("ab", "aba", "b...a"),
        ("a", "a", "a"), ("Aa", "A", "a...A"), ("ABab", "A", "B...ab...A"), ("bc", "a", "bc"),
    ])
    func failedAddressesStartLateForSomeMinutes(names: String, failed: String, expected: String) {
        var choice = NodeChoice()
        for name in failed { choice.demote(address(name), for: .failed, now: start) }
        #expect(plan(choice, names) == expected)
        #expect(plan(choice, names, after: NodeChoice.demotionTime) == plan(NodeChoice(), names))
    }

    @Test func brokenIPv6CostsAtMostTheShortDelay() {
        var choice = NodeChoice()
        choice.worked(address("a"), since: start)
        #expect(plan(choice, "Aa") == "a-A")
        choice.demote(address("a"), for: .refused, now: start)
        #expect(plan(choice, "Aa") == "A-a")
    }

    @Test func listenersShareAWinnerButAHealthySessionStaysAtHome() {
        var choice = NodeChoice()
        choice.won(address("b"), in: DialPlan(), now: start)
        #expect(plan(choice, "abc") == "b...ac")
        #expect(plan(choice, "abc", after: NodeChoice.winnerTime) == "abc")
        #expect(plan(choice, "abc", home: "c") == "c...ab")
        choice.demote(address("b"), for: .refused, now: start)
        #expect(plan(choice, "abc") == "ac...b")
        #expect(plan(choice, "abc", home: "b") == "b...ac")
        #expect(plan(choice, "ac", home: "b") == "ac")
    }

    @Test func onlyALaterSuccessEndsADemotion() {
        var choice = NodeChoice()
        choice.demote(address("a"), for: .refused, now: start)
        choice.worked(address("a"), since: Instant(nanoseconds: 0))
        #expect(plan(choice, "ab") == "b...a")
        choice.worked(address("a"), since: start)
        #expect(plan(choice, "ab") == "ab")
    }

    @Test func anOutageOfTheOwnNetworkIsNoFaultOfANode() {
        var choice = NodeChoice()
        choice.suspect(address("a"), now: start)
        choice.demote(address("b"), for: .failed, now: start)
        choice.stalled()
        #expect(plan(choice, "abc") == "ac...b")
        #expect(choice.answerLimit(at: address("a"), roundTrip: .zero, now: start) == nil)
        choice.reachedNobody()
        #expect(plan(choice, "abc") == "abc")
    }

    @Test func aSuspectRacesAsBeforeAndMustAnswerSoon() {
        var choice = NodeChoice()
        func limit(_ name: Character, roundTrip: Int = 0) -> Duration? {
            choice.answerLimit(at: address(name), roundTrip: .milliseconds(roundTrip), now: start)
        }
        choice.suspect(address("a"), now: start)
        #expect(plan(choice, "abc") == "abc")
        #expect(limit("a") == .seconds(2))
        #expect(limit("a", roundTrip: 800) == .milliseconds(5_200))
        #expect(limit("b") == nil)
        choice.worked(address("a"), since: start)
        #expect(limit("a") == nil)

        // Other listeners notice the silence after the first one has tried the node.
        choice.demote(address("a"), for: .failed, now: start)
        choice.suspect(address("a"), now: start)
        #expect(plan(choice, "abc") == "bc...a")
        #expect(limit("a") == nil)
    }

    @Test func clientsDoNotRace() {
        var choice = NodeChoice()
        choice.demote(address("a"), for: .failed, now: start)
        #expect(text(choice.inTurn("abc".map(address), now: start)) == "b-c...a")
    }

    @Test(
        arguments: [([200, 80, 10, 1], 2), ([31, 30, 10, 1], 1), ([nil, 300, nil, 1], 1), ([nil, nil, nil, 9], 3)] as [([Int?], Int)])
    func theFirstAddressNearTheFastestWins(milliseconds: [Int?], winner: Int) {
        let addresses = "abcA".map(address)
        let best = NodeChoice().nearest(of: addresses, home: nil, now: start).best { candidate in
            guard let index = addresses.firstIndex(of: candidate), let time = milliseconds[index] else { return nil }
            return Duration.milliseconds(time)
        }
        #expect(best == addresses[winner])
    }
}
