// When a client that has ended its side of the connection has left: the rule as a table.
import PikoBase
import PikoReactor
import PikoTestKit
import PikoTransport
import Testing

/// What is seen at a time, in milliseconds from the client's end, and what follows.
private enum Step {
    case look(Int, acknowledged: UInt64, body: UInt64 = 0, HalfClose.Verdict)
    case request(Int)
}

private func at(_ milliseconds: Int) -> Instant { Instant(nanoseconds: 5_000_000_000) + .milliseconds(milliseconds) }
private func stays(_ milliseconds: Int) -> HalfClose.Verdict { .stays(until: at(milliseconds)) }

struct HalfCloseRow: CustomTestStringConvertible, Sendable {
    let name: String
    fileprivate let steps: [Step]
    var testDescription: String { name }

    fileprivate init(_ name: String, _ steps: [Step]) {
        self.name = name
        self.steps = steps
    }
}

private let rows = [
    HalfCloseRow(
        "nothing moves: a second",
        [
            .look(0, acknowledged: 10, stays(500)), .look(500, acknowledged: 10, stays(1_000)), .look(999, acknowledged: 10, stays(1_000)),
            .look(1_000, acknowledged: 10, .left),
        ]),
    HalfCloseRow(
        "each new byte of the response brings another second",
        [
            .look(900, acknowledged: 11, stays(1_400)), .look(1_800, acknowledged: 12, stays(2_300)),
            .look(2_700, acknowledged: 12, stays(2_800)),
            .look(2_800, acknowledged: 12, .left),
        ]),
    HalfCloseRow(
        "the counter may wrap around, and a step back is no progress",
        [
            .look(900, acknowledged: UInt64.max, stays(1_000)), .look(950, acknowledged: 10, stays(1_000)),
            .look(1_000, acknowledged: 10, .left),
        ]),
    HalfCloseRow(
        "each request has its own second",
        [
            .look(700, acknowledged: 10, stays(1_000)), .request(700), .look(1_000, acknowledged: 10, stays(1_500)),
            .look(1_700, acknowledged: 10, .left),
        ]),
    HalfCloseRow(
        "a body that the service still takes is waited for",
        [
            .look(800, acknowledged: 10, body: 7, stays(1_300)), .look(1_700, acknowledged: 10, body: 8, stays(2_200)),
            .look(2_000, acknowledged: 10, stays(2_500)), .look(3_000, acknowledged: 10, .left),
        ]),
]

@Suite struct HalfCloseTests {
    /// A full receive window is no departure.
    @Test func aReaderThatPausesStays() {
        var halfClose = HalfClose(at: at(0), HalfClose.Progress(acknowledged: 10))
        let waiting = HalfClose.Progress(acknowledged: 10, isWaitedFor: true)
        for time in stride(from: 500, through: 5_000, by: 500) { #expect(halfClose.judge(at: at(time), waiting) == stays(time + 500)) }
        #expect(halfClose.judge(at: at(6_000), HalfClose.Progress(acknowledged: 10)) == .left)
    }

    @Test(arguments: rows) func keepsTheRule(_ row: HalfCloseRow) {
        var halfClose = HalfClose(at: at(0), HalfClose.Progress(acknowledged: 10))
        for step in row.steps {
            switch step {
            case .look(let time, let acknowledged, let body, let verdict):
                let progress = HalfClose.Progress(acknowledged: acknowledged, requestBody: body)
                #expect(halfClose.judge(at: at(time), progress) == verdict, "at \(time) ms")
            case .request(let time):
                halfClose.requestBegan(at: at(time))
            }
        }
    }
}

/// A connection whose requests go to a service that says nothing.
private final class SilentServiceConnection: HTTPConnection {
    var makeUpstream: () -> HTTPUpstream? = { nil }
    var outcomes: [ExchangeOutcome] = []
    override func requestArrived() { if let upstream = makeUpstream() { proceed(with: upstream) } }
    override func exchangeFinished() { outcomes.append(summary.outcome) }
}

extension HalfCloseTests {
    /// `isFromOurs`: a sibling or another node relays the request, and ends its side only when the request is of no more use.
    @Test(arguments: [false, true], [false, true]) func endsTheServicesConnection(isFromOurs: Bool, allowsHalfClose: Bool) throws {
        let loop = try Loop(backend: .epoll)
        var settings = HTTPSettings()
        settings.allowsHalfClose = allowsHalfClose
        let (client, inner) = try streamPair(loop)
        let (near, service) = try streamPair(loop)
        let serviceUser = RecordingDelegate()
        service.delegate = serviceUser
        service.resumeReading()
        let connection = SilentServiceConnection(HTTPContext(loop, settings: settings), channel: inner, clientHost: [])
        connection.comesFromOurs = isFromOurs
        connection.makeUpstream = { HTTPUpstream(near, pool: nil) }
        connection.start()
        client.write(Array("GET / HTTP/1.1\r\nHost: e.f\r\n\r\n".utf8).span)
        #expect(loop.turn { !serviceUser.text.isEmpty })
        let began = loop.now
        client.finish()
        let ends = isFromOurs || !allowsHalfClose
        let ended = loop.skip(upTo: ends ? .seconds(10) : .milliseconds(1_500)) { serviceUser.hasEnded || serviceUser.failure != nil }
        #expect(ended == ends)
        #expect(connection.outcomes == (ended ? [.client] : []))
        if ended, !isFromOurs { #expect(loop.now - began >= HalfClose.timeout) }
        connection.close()
    }
}
