// A peer that may be gone is noticed soon while somebody waits for it, and rarely asked while nobody does.

import PikoBase
import Testing

@testable import PikoWire

@Suite struct YamuxSilenceTests {
    private static var limits: YamuxLimits {
        var limits = YamuxLimits()
        limits.silenceMax = .seconds(3)
        return limits
    }

    /// The pings that went out, by their seconds, while time passes in steps of 100 ms. `hears`: whether the peer says something at that second.
    private func pings(_ harness: YamuxHarness, for time: Duration, answers: Bool = true, hears: (Int) -> Bool = { _ in false }) -> [Int] {
        let start = harness.now
        var found: [Int] = []
        var last = -1
        while harness.now < start + time {
            #expect(harness.tick(after: .milliseconds(100)).error == nil)
            let second = Int((harness.now - start).clampedNanoseconds / 1_000_000_000)
            let output = harness.takeOutput()
            if output.starts(with: [0, 2, 0, 1]) {
                found.append(second)
                if answers { harness.feed(yamuxFrame(2, yamuxACK, 0, UInt32(output[8...11].reduce(0) { $0 << 8 | Int($1) }))) }
            }
            if second != last, hears(second) { harness.feed(yamuxFrame(2, yamuxSYN, 0, 7)) }
            last = second
        }
        return found
    }

    @Test func sessionInUseIsWatched() {
        let harness = YamuxHarness(.client, limits: Self.limits)
        harness.session.noteUse(now: harness.now)
        #expect(pings(harness, for: .seconds(10)) == [3, 6, 9])
    }

    @Test func aPeerThatWantsFewPingsGetsFewWhileInUse() {
        let harness = YamuxHarness(.server, limits: Self.limits)
        harness.feed(yamuxFrame(2, yamuxSYN, 0, 0x4b1e_0000))
        _ = harness.takeOutput()
        harness.session.noteUse(now: harness.now)
        #expect(pings(harness, for: .seconds(25)) == [])
    }

    @Test func whatThePeerSendsTakesThePlaceOfPings() {
        let harness = YamuxHarness(.client, limits: Self.limits)
        harness.session.noteUse(now: harness.now)
        #expect(pings(harness, for: .seconds(20), hears: { _ in true }) == [])
    }

    @Test func idleSessionIsAskedRarely() {
        let harness = YamuxHarness(.client, limits: Self.limits)
        harness.session.noteUse(now: harness.now)
        _ = pings(harness, for: YamuxLimits.useTime + .seconds(3))
        #expect(pings(harness, for: .seconds(60)).count == 2)
        // Steady use has it watched again.
        for _ in 0..<3 {
            harness.session.noteUse(now: harness.now)
            _ = pings(harness, for: .seconds(2))
        }
        #expect(pings(harness, for: .seconds(10)).count >= 3)
    }

    @Test func rareRequestsStartNoQuickPings() {
        let harness = YamuxHarness(.client, limits: Self.limits)
        harness.session.noteUse(now: harness.now)
        _ = pings(harness, for: .seconds(30))
        for _ in 0..<4 {
            for _ in 0..<3 { harness.session.noteUse(now: harness.now) }
            #expect(pings(harness, for: .seconds(30)).count == 1)
        }
    }

    /// Requests at these seconds; whether one still waits; the second from which the session is no longer watched.
    @Test(arguments: [
        ([0], false, 10), ([0, 30], false, 30), ([0, 30], true, 90), ([0, 30, 31], false, 35), ([0, 30, 39], false, 75),
        ([0, 9, 18, 27], false, 87), ([0, 9, 18, 27, 50], false, 87),
    ])
    func quickPingsFollowTheRhythm(requests: [Int], isAwaited: Bool, end: Int) {
        let start = Instant(nanoseconds: 1_000_000_000_000)
        var use = YamuxUse()
        #expect(!use.isWatched(at: start, isAwaited: true))
        for second in requests { use.note(now: start + .seconds(second)) }
        #expect(use.isWatched(at: start + .milliseconds(end * 1_000 - 1), isAwaited: isAwaited))
        #expect(!use.isWatched(at: start + .seconds(end), isAwaited: isAwaited))
    }

    @Test func silenceIsToldOnceAndItsEnd() {
        let harness = YamuxHarness(.client, limits: Self.limits)
        harness.session.noteUse(now: harness.now)
        let start = harness.now
        #expect(pings(harness, for: .seconds(8), answers: false) == [3])
        #expect(harness.silences == [start + .seconds(4)])
        harness.feed(yamuxFrame(2, yamuxACK, 0, 1))
        #expect(harness.log == [.heard, .pong])
        harness.session.noteUse(now: harness.now)
        // That the answer took five seconds gives the next one no more time.
        #expect(pings(harness, for: .seconds(5), answers: false).count == 1)
        #expect(harness.silences.count == 2)
    }

    /// Where an answer takes long anyway, nobody counts as silent for that.
    @Test func longPathHasMoreTime() {
        let harness = YamuxHarness(.client, limits: Self.limits)
        harness.session.ask(now: harness.now)
        harness.now = harness.now + .milliseconds(600)
        harness.feed(yamuxFrame(2, yamuxACK, 0, 1))
        harness.now = harness.now + .seconds(5)
        harness.session.ask(now: harness.now)
        let asked = harness.now
        _ = harness.tick(after: .milliseconds(2_300))
        #expect(harness.silences == [])
        _ = harness.tick(after: .milliseconds(200))
        #expect(harness.silences == [asked + .milliseconds(2_500)])
    }

    @Test func whoeverWasHeardIsNotAsked() {
        let harness = YamuxHarness(.server, limits: Self.limits)
        harness.feed(yamuxFrame(2, yamuxSYN, 0, 7))
        _ = harness.takeOutput()
        harness.session.ask(now: harness.now + .milliseconds(900))
        #expect(harness.takeOutput() == [])
        harness.session.ask(now: harness.now + .milliseconds(1_100))
        harness.session.ask(now: harness.now + .milliseconds(1_200))
        #expect(harness.takeOutput() == yamuxFrame(2, yamuxSYN, 0, 1))
    }

    /// Ten minutes of an idle tunnel: only its agent asks, as often as it says.
    @Test(arguments: [30, 300]) func announcedPingsReplaceThePeers(seconds: Int) {
        var announcing = YamuxLimits()
        announcing.keepAliveInterval = .seconds(Int64(seconds))
        announcing.openTimeMax = .seconds(300)
        announcing.announcesPings = true
        let agent = YamuxHarness(.client, limits: announcing)
        let server = YamuxHarness(.server)
        var sent = [0, 0]
        for _ in 0..<6_000 {
            for (index, (from, to)) in [(agent, server), (server, agent)].enumerated() {
                #expect(from.tick(after: .milliseconds(100)).error == nil)
                let output = from.takeOutput()
                sent[index] += stride(from: 0, to: output.count, by: 12).count { output[$0...].starts(with: [0, 2, 0, 1]) }
                to.feed(output)
            }
        }
        #expect(sent[0] == 600 / seconds || sent[0] == 600 / seconds - 1, "\(sent)")
        // Until the agent's first ping the server asks as ever.
        #expect(sent[1] <= seconds / 30 + 1, "\(sent)")
    }
}
