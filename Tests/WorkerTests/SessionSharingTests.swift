// When small requests share an agent's session.

import PikoBase
import Testing

@testable import PikoWorker

private final class SharedTraffic {
    let sharing = SessionSharing()
    var now = Instant(nanoseconds: 1_000_000_000)
    var sample = SessionSharing.Sample(bytes: 0, losses: .max, roundTrip: .milliseconds(1))
    var wait = Duration.milliseconds(90)

    /// Runs turns that are 10 ms apart, and returns whether the last request shared the session.
    func run(turns: Int = 100, together: Int = 4, bytes: UInt64 = 4_096) -> Bool {
        var isShared = false
        for _ in 0..<turns {
            now = now + Duration.milliseconds(10)
            for _ in 0..<together {
                isShared = sharing.admits(at: now) { sample }
                if isShared { sample.bytes += bytes + 1_000 }
                sharing.responseBegan(length: nil, after: wait, at: now)
                sharing.responseEnded(bytes: bytes, wasInSession: isShared, at: now)
            }
        }
        return isShared
    }
}

struct SessionSharingTests {
    enum Trouble: CaseIterable {
        case largeHead, largeBody, runningTransfer, loss, manyCuts
    }

    @Test func onlySmallRequestsInCompanyShare() {
        #expect(SharedTraffic().run(together: 2))
        #expect(SharedTraffic().run(together: 100, bytes: 32_767))
        #expect(!SharedTraffic().run(together: 1))
        #expect(!SharedTraffic().run(bytes: 32_768))
    }

    @Test func aFirstBurstMayBeDownloads() {
        let traffic = SharedTraffic()
        let choices = (0..<200).map { _ in traffic.sharing.admits(at: traffic.now) { traffic.sample } }
        #expect(!choices.contains(true))
    }

    @Test func sharingEndsWithTheCompany() {
        let traffic = SharedTraffic()
        #expect(traffic.run())
        #expect(!traffic.run(turns: 40, together: 1))
    }

    @Test func someVisitorsMayCancel() {
        let traffic = SharedTraffic()
        #expect(traffic.run())
        for _ in 0..<200 {
            traffic.sharing.exchangeWasCut(at: traffic.now)
            #expect(traffic.run(turns: 2))
        }
    }

    @Test func aPathIsLongUntilAnAnswerComesFast() {
        let traffic = SharedTraffic()
        traffic.sample.roundTrip = nil
        #expect(!traffic.run())
        traffic.sample.roundTrip = .milliseconds(80)
        #expect(!traffic.run())
        traffic.wait = .milliseconds(2)
        #expect(traffic.run())
    }

    @Test(arguments: Trouble.allCases) func troublePausesSharing(_ trouble: Trouble) {
        let traffic = SharedTraffic()
        #expect(traffic.run())
        switch trouble {
        case .largeHead: traffic.sharing.responseBegan(length: .max, after: .zero, at: traffic.now)
        case .largeBody: traffic.sharing.responseEnded(bytes: .max, wasInSession: false, at: traffic.now)
        case .runningTransfer: traffic.sample.bytes += 1_000_000
        case .loss: traffic.sample.losses &+= 3
        case .manyCuts: for _ in 0...100 { traffic.sharing.exchangeWasCut(at: traffic.now) }
        }
        #expect(!traffic.run(turns: 11))
        #expect(!traffic.run(turns: 900))
        #expect(traffic.run(turns: 200))
    }
}
