// Who gets an update and when, and how long the command waits for a device.

import PikoBase
import PikoFleet
import PikoJSON
import Testing

@testable import PikoCLI

@Suite struct OrderProgressTests {
    private static let update = FleetOrder.Action.update(SignedUpdate(text: "", signature: []), trialSeconds: 30)

    private func time(_ seconds: Int) -> Instant { Instant(nanoseconds: 0) + .seconds(seconds) }

    private func report(_ detail: String, state: String = "running") -> JSONValue {
        JSONValue(fields: ["state": .string(state), "detail": .string(detail)])
    }

    private func started(_ action: FleetOrder.Action, devices: Int = 1) -> OrderProgress {
        var progress = OrderProgress(action, for: (0..<devices).map { "\($0)" })
        progress.startNext(at: time(0))
        return progress
    }

    @Test func aReplacedOrderGoesToNoFurtherDevice() {
        var progress = started(Self.update, devices: 250)
        progress.noteReplaced("0")
        #expect(progress.outcomes["0"]?.kind == .failed && progress.next.isEmpty && progress.runningCount == 99)
    }

    @Test func aHundredDevicesDownloadAtATime() {
        var progress = started(Self.update, devices: 250)
        progress.note(report("downloading 99%"), of: "0", at: time(1))
        #expect(progress.runningCount == 100 && progress.next.isEmpty)
        progress.note(report("on trial"), of: "0", at: time(2))
        progress.note(report("no space", state: "failed"), of: "1", at: time(2))
        #expect(progress.next == ["100", "101"])
        progress.startNext(at: time(2))
        progress.note(report("downloading 1%"), of: "0", at: time(3))
        #expect(progress.next.isEmpty)
        #expect(started(.revert, devices: 250).runningCount == 250)
    }

    @Test(arguments: [(update, ["0"]), (.revert, ["0"]), (.diagnose, [])])
    func onlyANewProgramNeedsAReportedOrderAgain(action: FleetOrder.Action, repeated: [String]) {
        var progress = started(action)
        #expect(progress.needingRepeat == ["0"])
        progress.note(report("starting"), of: "0", at: time(1))
        #expect(progress.needingRepeat == repeated)
    }

    @Test func aSlowDownloadGoesOnAndAStalledOneEnds() {
        var progress = started(Self.update)
        for percent in 0..<100 {
            progress.note(report("downloading \(percent)%"), of: "0", at: time(600 * percent))
            progress.expire(at: time(600 * percent + 600)) { _ in "late" }
        }
        #expect(!progress.isFinished)
        progress.note(report("downloading 98%"), of: "0", at: time(60_000))
        progress.expire(at: time(60_100)) { _ in "late" }
        #expect(progress.outcomes["0"] == OrderProgress.Outcome(kind: .failed, detail: "late"))
    }

    @Test func inventedProgressEnds() {
        var progress = started(Self.update)
        for number in 0..<200 {
            progress.note(report("stage \(number)"), of: "0", at: time(100 * number))
            progress.expire(at: time(100 * number)) { _ in "late" }
        }
        #expect(progress.isFinished)
    }

    @Test func tellsRefusalsFromFailures() {
        var progress = started(Self.update, devices: 3)
        progress.note(report("no key file", state: "failed").updating(fields: ["refused": .bool(true)]), of: "0", at: time(1))
        progress.note(report("this agent does not know the order; update it", state: "failed"), of: "1", at: time(1))
        progress.note(report("wrong digest", state: "failed"), of: "2", at: time(1))
        #expect(progress.outcomes.mapValues(\.kind) == ["0": .refused, "1": .refused, "2": .failed])
    }
}
