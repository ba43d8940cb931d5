// When streams wait and when they are cut, and the notices that carry the facts.

import PikoBase
import PikoTransport
import Testing

@testable import PikoWorker

@Suite struct StreamFateTests {
    @Test func situations() {
        let waiting: [StreamFate.Situation] = [
            .agentSilent(for: .seconds(899), otherAgentAnswersFor: nil),
            .agentSilent(for: .seconds(29), otherAgentAnswersFor: .seconds(14)),
            .agentSilent(for: .seconds(300), otherAgentAnswersFor: .seconds(2)),
            .sessionLost(dataUnansweredFor: .seconds(15)),
            .nodeUnreachable(hasBegun: true),
        ]
        let cut: [StreamFate.Situation] = [
            .agentSilent(for: .seconds(30), otherAgentAnswersFor: .seconds(6)),
            .sessionLost(dataUnansweredFor: .seconds(17)),
            .connectionLost,
            .nodeUnreachable(hasBegun: false),
            .nodeGivenUp,
        ]
        for situation in waiting { #expect(StreamFate(situation) == .wait, "\(situation)") }
        for situation in cut { #expect(StreamFate(situation) == .cut, "\(situation)") }
    }

    /// The second of the cut, if the other agent and the agent's own new tunnel answer in those seconds.
    private func secondOfCut(other: Range<Int>, same: Range<Int> = 0..<0) -> Int? {
        let start = Instant(nanoseconds: 0)
        var silence = AgentSilence(at: start)
        for second in 0..<200 {
            let now = start + Duration.seconds(second)
            if StreamFate(silence.situation(at: now)) == .cut { return second }
            guard silence.nextCall <= now else { continue }
            silence.called(at: now, hasTunnels: true)
            if same.contains(second) { silence.sameAgentAnswered(at: now) }
            if other.contains(second) { silence.otherAgentAnswered(at: now) }
        }
        return nil
    }

    @Test func rollCalls() {
        #expect(secondOfCut(other: 0..<0) == nil)
        #expect(secondOfCut(other: 0..<200) == 30)
        #expect(secondOfCut(other: 0..<24) == nil)
        #expect(secondOfCut(other: 101..<200) == 108)
        #expect(secondOfCut(other: 0..<200, same: 25..<200) == nil)
        #expect(secondOfCut(other: 0..<200, same: 25..<26) == 55)
        #expect(secondOfCut(other: 100..<200, same: 104..<200) == nil)
    }

    /// The calls that are due first are made first. So a call that stays due would take the turn of other silent agents.
    @Test(arguments: [true, false]) func rollCallsPause(hasTunnels: Bool) {
        let start = Instant(nanoseconds: 0)
        var silence = AgentSilence(at: start)
        for second in [15, 100] {
            let now = start + Duration.seconds(second)
            silence.called(at: now, hasTunnels: hasTunnels)
            #expect(silence.nextCall > now)
            // Nobody can answer for an endpoint that has long been without a tunnel.
            let isUrgent = hasTunnels || second == 15
            #expect((silence.nextCall - now < AgentSilence.answerLife) == isUrgent)
        }
    }

    @Test func noticesKeepTheirText() {
        let texts: [String: AgentNotice.Kind] = [
            "roll-call/1/2": .rollCall(listener: 1, node: 2),
            "same/1": .sameAgentAnswers(listener: 1),
            "other/1": .otherAgentAnswers(listener: 1),
            "token-wanted/1/2/3/4/5": .tokenWanted(listener: 1, digests: TokenDigests(key: 2, subject: 3, id: 4), node: 5),
            "token/1/2/3/4/18446744073709551615": .token(listener: 1, digests: TokenDigests(key: 2, subject: 3, id: 4), expiry: .max),
            "given-up/1/2": .givenUp(session: 2, listener: 1),
            "shed/1": .shed(listener: 1),
            "shed-refused/1": .shedRefused(listener: 1),
            "drain-refused/1": .drainRefused(listener: 1),
            "lost/2/1": .lost(session: 2, hasMoved: true),
        ]
        for (words, kind) in texts {
            let text = "612f62/" + words
            #expect(AgentNotice("a/b", kind).text == text)
            #expect(AgentNotice(text: text[...]) == AgentNotice("a/b", kind))
        }
    }

    @Test(arguments: ["", "61", "61/same", "/same/1", "6/same/1", "ff/same/1", "61/same/-1", "61/same/1/2", "61/later/1"])
    func malformedNoticesAreIgnored(text: String) { #expect(AgentNotice(text: text[...]) == nil) }
}
