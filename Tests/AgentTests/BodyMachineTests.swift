// When a body ends its connection, and which services pass the probe.

import PikoBase
import PikoTransport
import Testing

@testable import PikoAgent

private func instant(_ milliseconds: Int) -> Instant { Instant(nanoseconds: UInt64(milliseconds + 100_000) * 1_000_000) }

extension BodyMachine {
    /// A machine whose first probe has ended at time 0.
    fileprivate static func probed(hasPassed: Bool) -> BodyMachine {
        var machine = BodyMachine(mayKeepConnections: true)
        #expect(machine.flood(at: 0).contains(.probe))
        machine.probeEnded(hasPassed: hasPassed, now: instant(0))
        return machine
    }

    fileprivate mutating func decide(now: Instant) -> Decision { decide(Request(), now: now) }

    fileprivate mutating func flood(at time: Int, with request: Request = Request()) -> Set<Decision> {
        Set((0..<1_010).map { _ in decide(request, now: instant(time)) })
    }
}

extension BodyMachine.Decision {
    fileprivate static let keep = Self.proceed(.keep)
    fileprivate static let silent = Self.proceed(.silent)
    fileprivate static let announced = Self.proceed(.announced)
    fileprivate static let byService = Self.proceed(.byService)
}

@Suite struct BodyMachineTests {
    @Test func aServiceIsBusyBeyondAThousandRequestsAndThenFiftyASecond() {
        var machine = BodyMachine(mayKeepConnections: true)
        let burst = (0..<1_002).map { _ in machine.decide(now: instant(0)) }
        #expect(burst == Array(repeating: .silent, count: 1_000) + [.probe, .byService])
        let next = (0..<51).map { _ in machine.decide(now: instant(1_000)) }
        #expect(next == Array(repeating: .silent, count: 50) + [.byService])
    }

    @Test func aQuietServiceIsNeverProbed() {
        var machine = BodyMachine(mayKeepConnections: true)
        let decisions = stride(from: 0, to: 200_000, by: 20).map { machine.decide(now: instant($0)) }
        #expect(Set(decisions) == [.silent])
    }

    @Test func aStrangersCloseIsAnnouncedUnlessTheServiceHasPassed() {
        let stranger = BodyMachine.Request(isAdmitted: false)
        var machine = BodyMachine(mayKeepConnections: true)
        #expect(machine.flood(at: 0, with: stranger) == [.announced, .probe, .byService])
        machine.probeEnded(hasPassed: true, now: instant(0))
        #expect(machine.flood(at: 1, with: stranger) == [.keep])
    }

    @Test func withoutIdleConnectionsEveryCloseIsAnnouncedAndNothingIsProbed() {
        var machine = BodyMachine(mayKeepConnections: false)
        #expect(machine.flood(at: 0) == [.announced, .byService])
    }

    @Test func aGetWithABodyEndsItsConnectionAfterAPassToo() {
        var machine = BodyMachine.probed(hasPassed: true)
        #expect(machine.flood(at: 1_000, with: BodyMachine.Request(isGetOrHead: true)) == [.silent, .byService])
    }

    @Test func aPassLastsAMinute() {
        var machine = BodyMachine.probed(hasPassed: true)
        #expect(machine.decide(now: instant(59_999)) == .keep)
        #expect(machine.decide(now: instant(60_000)) == .silent)
    }

    @Test func aBusyServiceIsProbedAgainBeforeItsPassEnds() {
        var machine = BodyMachine.probed(hasPassed: true)
        #expect(machine.flood(at: 44_999) == [.keep])
        #expect(machine.flood(at: 45_000) == [.probe, .keep])
        #expect(machine.flood(at: 45_001) == [.keep])
        machine.probeEnded(hasPassed: true, now: instant(45_002))
        #expect(machine.flood(at: 90_000) == [.keep])
        #expect(machine.flood(at: 90_002) == [.probe, .keep])
        machine.probeEnded(hasPassed: false, now: instant(90_003))
        #expect(machine.decide(now: instant(90_003)) != .keep)
    }

    @Test func aFailureLastsAMinuteWhateverTheServiceCloses() {
        var machine = BodyMachine.probed(hasPassed: false)
        machine.endPass(now: instant(10))
        #expect(machine.flood(at: 59_999) == [.silent, .byService])
        #expect(machine.flood(at: 60_000).contains(.probe))
    }

    @Test func anEndedPassIsTriedAgainAtMostOnceASecond() {
        var machine = BodyMachine.probed(hasPassed: true)
        machine.endPass(now: instant(10))
        #expect(machine.decide(now: instant(10)) != .keep)
        #expect(machine.flood(at: 999) == [.silent, .byService])
        #expect(machine.flood(at: 1_000).contains(.probe))
    }
}

private func answer(_ status: Int, fields: String = "") -> String { "HTTP/1.1 \(status) X\r\n\(fields)Content-Length: 2\r\n\r\nok" }

@Suite struct ProbeMachineTests {
    private static let chunked = "HTTP/1.1 404 X\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n"
    private static let huge = "HTTP/1.1 200 X\r\n\r\n" + String(repeating: "x", count: ProbeMachine.answerBytesMax)

    /// What arrives in each read before the close.
    private static let histories: [(reads: [String], passes: Bool)] = [
        ([answer(404), answer(404, fields: "Connection: close\r\n")], true),
        ([answer(405), answer(405)], true),
        ([chunked, chunked], true),
        (["HTTP/1.1 100 Continue\r\n\r\n", "HTTP/1.1 204 X\r\n", "\r\n", "HTTP/1.1 204 X\r\n\r\n"], true),
        ([answer(200), "HTTP/1.1 200 X\r\n\r\nuntil the close"], true),
        ([], false),
        ([answer(200)], false),
        ([answer(400), answer(400)], false),
        ([answer(200), answer(400)], false),
        ([answer(200), answer(414)], false),
        ([answer(404), answer(404), answer(404)], false),
        ([answer(404), answer(404) + "H"], false),
        ([answer(404) + answer(404)], false),
        ([answer(501, fields: "Connection: close\r\n"), answer(501)], false),
        ([answer(200), String(answer(200).dropLast())], false),
        ([answer(200), "<!DOCTYPE HTML>\n<html>Bad request syntax</html>\n"], false),
        ([answer(101), answer(101)], false),
        ([answer(200), huge], false),
    ]

    private func passes(_ reads: [String]) -> Bool {
        var machine = ProbeMachine(pathPrefix: [], host: Array("shop".utf8))
        for read in reads {
            let bytes = Array(read.utf8)
            if machine.receive(bytes.span) == .fail { return false }
        }
        return machine.finish()
    }

    @Test func onlyTwoEqualAnswersAndTheClosePass() {
        for history in Self.histories {
            #expect(passes(history.reads) == history.passes, "\(history.reads.map { $0.prefix(60) })")
        }
    }

    @Test func theProbeHasNoContentAndSplitsItsSecondRequest() {
        let machine = ProbeMachine(pathPrefix: Array("/app".utf8), host: Array("shop".utf8))
        let head = "/app/.piko-probe HTTP/1.1\r\nHost: shop\r\n"
        let (opening, rest) = (machine.opening, machine.rest)
        #expect(opening == Array("OPTIONS \(head)Transfer-Encoding: chunked\r\n\r\n0\r\n\r\nOPTIONS ".utf8))
        #expect(rest == Array("\(head)Connection: close\r\n\r\n".utf8))
    }
}
