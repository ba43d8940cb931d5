// When certificates, disks and runs of events count as problems.

import PikoBase
import PikoReactor
import PikoTelemetry
import Testing

@testable import PikoCertificates
@testable import PikoSupervisor

@Suite struct ProblemTests {
    private func severity(life: Int64, onHour hour: Int64) -> Problem.Severity? {
        CertificateDates(setting: "proxy.tls", file: "cert", notBefore: 0, notAfter: life * 86_400).problem(at: hour * 3_600)?.severity
    }

    @Test func certificatesWarnBeforeTheyExpire() {
        #expect(severity(life: 90, onHour: 75 * 24) == nil && severity(life: 90, onHour: 76 * 24) == .warning)
        #expect(severity(life: 90, onHour: 90 * 24) == .critical && severity(life: 90, onHour: -1) == .critical)
        // Automatic renewal after two thirds of a short life causes no warning.
        #expect(severity(life: 1, onHour: 17) == nil && severity(life: 1, onHour: 18) == .warning)
    }

    @Test func disksWarnBeforeTheyAreFull() {
        #expect(FolderSpace(freeBytes: 1 << 30, takesFiles: true).shortage == nil)
        #expect(FolderSpace(freeBytes: 1 << 20, takesFiles: true).shortage?.isFull == false)
        #expect(FolderSpace(freeBytes: 0, takesFiles: true).shortage?.isFull == true)
        #expect(FolderSpace(freeBytes: 1 << 30, takesFiles: false).shortage?.isFull == true)
        #expect(throws: SystemError.self) { try FolderSpace(of: "/dev/null") }
    }

    @Test func anEpisodeStartsWhenItsCounterGrowsAndEndsInQuiet() {
        func at(_ seconds: Int) -> Instant { Instant(nanoseconds: 0) + .seconds(seconds) }
        var episode = Episode(endingAfter: .seconds(60))
        episode.follow(7, at: at(0))
        #expect(episode.since(at: at(1)) == nil)
        episode.follow(8, at: at(5))
        episode.follow(9, at: at(50))
        episode.follow(9, at: at(100))
        #expect(episode.since(at: at(109)) == at(5) && episode.since(at: at(110)) == nil)
    }

    @Test func pipesLeaveRoomForTheAdminPort() {
        for limit in [128, 256, 1_024, 8_192, 1 << 20] {
            let budget = DescriptorBudget(limit: limit)
            #expect(budget.connectionsMax < budget.firstReserved && budget.firstReserved + 4 * budget.pipesMax <= budget.limit)
        }
        #expect(DescriptorBudget(limit: 8_192).pipesMax == 64)
    }

    @Test func theNodeOfALostEndpointIsHandedOver() {
        var before = RoutingTable()
        before.noteRemoteLoss("shop", now: Instant(nanoseconds: 1), with: "b")
        var after = RoutingTable()
        after.take(before.losses)
        #expect(after.lostNodes["shop"] == "b")
    }
}
