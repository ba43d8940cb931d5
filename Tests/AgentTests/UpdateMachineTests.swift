// The rules of updates on a simulated device: one at a time, and in seeded histories of crashes, power cuts, outages and hostile orders.

import PikoBase
import PikoFleet
import PikoTestKit
import Testing

@testable import PikoAgent

extension SimulatedDevice {
    fileprivate static let trial = Duration.seconds(30)

    fileprivate var runningSerial: Int? { main?.update?.serial }

    fileprivate func wait(seconds: Int) { for _ in 0..<seconds / 3 { advance(by: .seconds(3)) } }

    fileprivate func order(_ update: SimulatedUpdate, id: String) -> UpdateMachine.Event {
        updates[update.digest] = update
        return .update(id: id, update.signed, trial: Self.trial)
    }

    /// Repeats the order as the command does, until it has a result or `isEnough`.
    @discardableResult
    fileprivate func run(_ order: UpdateMachine.Event, id: String, until isEnough: () -> Bool = { false }) -> UpdateMachine.Result.State? {
        for _ in 0..<400 where !isEnough() {
            deliver(order)
            advance(by: .seconds(3))
            guard isReachable, let result = main?.machine.result, result.id == id else { continue }
            if case .running = result.state { continue }
            return result.state
        }
        return nil
    }

    @discardableResult
    fileprivate func update(to update: SimulatedUpdate, until isEnough: () -> Bool = { false }) -> UpdateMachine.Result.State? {
        let id = "\(now.nanoseconds)"
        return run(order(update, id: id), id: id, until: isEnough)
    }

    fileprivate static func withKept() -> SimulatedDevice {
        let device = SimulatedDevice()
        #expect(device.update(to: SimulatedUpdate(serial: 10, version: 5)) == .done)
        return device
    }
}

@Suite struct UpdateMachineTests {
    private func reason(_ state: UpdateMachine.Result.State?) -> String {
        if case .failed(let failure)? = state { failure.reason } else { "" }
    }

    @Test func aDeviceWithoutUpdatesHasNoTimerAndNoReport() {
        let device = SimulatedDevice()
        #expect(device.main?.machine.deadline == .never)
        #expect(device.main?.machine.report == nil)
    }

    @Test func theKeptProgramStartsAtOnceAfterABootAndLaterAfterACrash() {
        let device = SimulatedDevice.withKept()
        #expect(device.guards.isEmpty)
        device.cutPower()
        device.wait(seconds: 3)
        #expect(device.main?.machine.report?.state == .kept)
        device.restart()
        device.wait(seconds: 597)
        #expect(device.main?.machine.report?.state == .notRunning)
        device.wait(seconds: 9)
        #expect(device.runningSerial == 10)
        #expect(device.main?.machine.report?.fallbacks == 1)
    }

    @Test(arguments: [true, false]) func theKeptProgramReturnsWithItsKeyFile(crashes: Bool) {
        let device = SimulatedDevice.withKept()
        device.hasKeyFile = false
        if crashes { device.restart() } else { device.cutPower() }
        device.wait(seconds: 6)
        #expect(device.main?.machine.report?.state == .notRunning)
        device.hasKeyFile = true
        device.wait(seconds: 612)
        #expect(device.runningSerial == 10)
    }

    @Test func aProgramThatNeverStartedIsNoFallBack() {
        let device = SimulatedDevice()
        #expect(!reason(device.update(to: SimulatedUpdate(serial: 1, version: 2, .doesNotStart))).isEmpty)
        device.signalUpgrade()
        #expect(device.isReachable && device.main?.machine.report == nil)
    }

    @Test func theProgramsAlternateWithoutANetwork() {
        let device = SimulatedDevice.withKept()
        device.hasNetwork = false
        for expected in [nil, 10, nil, 10] {
            device.wait(seconds: 612)
            #expect(device.runningSerial == expected)
        }
    }

    @Test(arguments: SimulatedUpdate.Quality.allCases.dropFirst()) func aBadProgramIsNotKept(quality: SimulatedUpdate.Quality) {
        let device = SimulatedDevice.withKept()
        #expect(!reason(device.update(to: SimulatedUpdate(serial: 11, version: 6, quality))).isEmpty)
        device.cutPower()
        device.wait(seconds: 3)
        #expect(device.runningSerial == 10)
    }

    @Test(arguments: [true, false]) func aTrialFailsByACrashOrAnOutage(crashes: Bool) {
        let device = SimulatedDevice()
        let order = device.order(SimulatedUpdate(serial: 1, version: 2), id: "a")
        device.run(order, id: "a") { device.main?.machine.result?.state == .running("on trial") }
        if crashes { device.restart() } else { device.hasNetwork = false }
        device.wait(seconds: 36)
        device.hasNetwork = true
        #expect(reason(device.run(order, id: "a")).hasSuffix(crashes ? "during its trial" : "at the end of its trial"))
        #expect(device.kept == nil && device.runningSerial == nil)
    }

    @Test func aTunnelThatOnlyLooksConnectedPassesNoTrial() {
        let device = SimulatedDevice()
        device.update(to: SimulatedUpdate(serial: 1, version: 2)) { device.main?.machine.result?.state == .running("on trial") }
        device.wait(seconds: 66)
        #expect(device.kept == nil && device.runningSerial == nil)
    }

    @Test func aProgramThatNeverGetsItsOrderHandsBack() {
        let device = SimulatedDevice()
        device.update(to: SimulatedUpdate(serial: 1, version: 2)) { device.runningSerial == 1 }
        device.wait(seconds: 603)
        #expect(device.kept == nil && device.runningSerial == nil && device.guards.isEmpty)
    }

    @Test func anotherOrderContinuesAnInterruptedOne() {
        let (device, update) = (SimulatedDevice(), SimulatedUpdate(serial: 1, version: 2))
        for stage in ["downloading 0%", "on trial"] {
            device.update(to: update) { device.main?.machine.result?.state == .running(stage) }
        }
        #expect(device.update(to: update) == .done)
    }

    /// Otherwise two processes would write to one file.
    @Test(arguments: [true, false]) func aProcessThatEndsStopsItsDownload(isReplaced: Bool) throws {
        let device = SimulatedDevice()
        device.deliver(device.order(SimulatedUpdate(serial: 1, version: 2), id: "a"))
        let process = try #require(device.main)
        #expect(!process.steps.isEmpty)
        if isReplaced { device.signalUpgrade() } else { device.deliver(.stopping) }
        #expect(process.steps.isEmpty)
    }

    @Test func aRevertedProgramIsNotMissedBesideAFailedOne() {
        let device = SimulatedDevice.withKept()
        #expect(device.run(.revert(id: "r"), id: "r") == .done)
        #expect(!reason(device.update(to: SimulatedUpdate(serial: 11, version: 6, .doesNotStart))).isEmpty)
        device.cutPower()
        device.wait(seconds: 6)
        let report = device.main?.machine.report
        #expect(!device.programs.isEmpty && report?.serial == 10)
        #expect(report?.state == nil && report?.kept == nil)
        #expect(device.main?.machine.deadline == .never)
    }

    @Test func aRevertedProgramIsNotMissedWithoutTheKeyFile() {
        let device = SimulatedDevice.withKept()
        #expect(device.run(.revert(id: "r"), id: "r") == .done)
        device.hasKeyFile = false
        device.cutPower()
        #expect(device.main?.machine.report == nil)
        #expect(device.main?.machine.deadline == .never)
    }

    @Test func serialsAndVersionsOnlyRise() {
        let device = SimulatedDevice.withKept()
        #expect(reason(device.update(to: SimulatedUpdate(serial: 9, version: 6))).contains("serial"))
        #expect(reason(device.update(to: SimulatedUpdate(serial: 11, version: 1))).contains("installed"))
        #expect(reason(device.update(to: SimulatedUpdate(serial: 12, version: 6, key: 2))).contains("signature"))
        #expect(device.update(to: SimulatedUpdate(serial: 13, version: 4)) == .done, "a downgrade")
        #expect(device.run(.revert(id: "r"), id: "r") == .done)
        #expect(device.programs.isEmpty && device.main?.machine.report?.serial == 13)
        #expect(reason(device.update(to: SimulatedUpdate(serial: 10, version: 5))).contains("serial"))
        #expect(device.update(to: SimulatedUpdate(serial: 13, version: 4)) == .done, "the identical text")
        #expect(reason(device.update(to: SimulatedUpdate(serial: 13, version: 9))).contains("serial"))
    }

    @Test(arguments: [4, 5, 6]) func theHigherVersionRunsAfterApt(installed: Int) {
        let device = SimulatedDevice.withKept()
        device.installedVersion = installed
        device.signalUpgrade()
        device.wait(seconds: 612)
        #expect(device.runningSerial == (installed < 5 ? 10 : nil))
    }

    @Test func aDeviceAlwaysReturnsAndRunsOnlySignedPrograms() {
        for seed in 0..<Rounds.of(60) {
            var history = History(seed: UInt64(seed))
            for _ in 0..<1_500 { history.step() }
            let device = history.device
            // A mute program has the longest turn: its trial, ten minutes, and the minute until SIGKILL.
            #expect(history.longestAbsence <= .seconds(900), "seed \(seed)")
            (device.hasNetwork, device.hasKeyFile, device.isDiskFull, device.isHostHostile) = (true, true, false, false)
            device.wait(seconds: 900)
            #expect(device.isReachable, "seed \(seed)")
            #expect(device.update(to: SimulatedUpdate(serial: 1_000_000, version: 99)) == .done, "seed \(seed)")
            device.cutPower()
            device.wait(seconds: 3)
            #expect(device.runningSerial == 1_000_000, "seed \(seed)")
            #expect(device.violations == [], "seed \(seed)")
        }
    }
}

/// Random faults and orders for one device.
private struct History {
    let device = SimulatedDevice()
    /// The longest time for which one order has kept the device out of reach, although it had a network.
    private(set) var longestAbsence = Duration.zero
    private var absence = Duration.zero
    private var random: SeededGenerator
    private var orders: [UpdateMachine.Event] = []
    private var past: [SimulatedUpdate] = []
    private var count = 0

    init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    mutating func step() {
        count += 1
        if chance(in: 25) { giveOrder() }
        if chance(in: 12) { causeFault() }
        for order in orders where !chance(in: 4) {
            if device.isReachable { absence = .zero }
            device.deliver(order)
        }
        let time = Duration.seconds(chance(in: 10) ? 60 : 3)
        device.advance(by: time, works: !chance(in: 3))
        absence = device.isReachable || !device.hasNetwork ? .zero : absence + time
        longestAbsence = max(longestAbsence, absence)
    }

    private mutating func chance(in count: Int) -> Bool { Int.random(in: 0..<count, using: &random) == 0 }

    /// Up to two commands run at a time.
    private mutating func giveOrder() {
        let (id, version) = ("\(count)", Int.random(in: 1...6, using: &random))
        orders = chance(in: 5) ? orders.suffix(1) : []
        switch Int.random(in: 0..<10, using: &random) {
        case 0:
            orders.append(.revert(id: id))
        case 1:
            orders.append(device.order(SimulatedUpdate(serial: count, version: version, key: 2), id: id))
        case 2:
            // Another text under a real signature.
            let forged = SimulatedUpdate(serial: count, version: version, key: 2)
            device.updates[forged.digest] = forged
            let signed = SignedUpdate(text: forged.signed.text, signature: past.last?.signed.signature ?? [])
            orders.append(.update(id: id, signed, trial: SimulatedDevice.trial))
        case 3:
            if let replayed = past.randomElement(using: &random) { orders.append(device.order(replayed, id: id)) }
        case 4:
            break
        default:
            let quality = chance(in: 2) ? .good : SimulatedUpdate.Quality.allCases.randomElement(using: &random) ?? .good
            let update = SimulatedUpdate(serial: count, version: version, quality)
            past.append(update)
            orders.append(device.order(update, id: id))
        }
    }

    private mutating func causeFault() {
        switch Int.random(in: 0..<12, using: &random) {
        case 0: device.restart()
        case 1: device.cutPower()
        case 2: device.hasNetwork = false
        case 3: device.hasKeyFile = false
        case 4: (device.isDiskFull, device.isHostHostile) = (chance(in: 2), chance(in: 2))
        case 5:
            device.installedVersion = Int.random(in: 1...3, using: &random)
            device.signalUpgrade()
        case 6:
            if let digest = device.programs.keys.sorted().randomElement(using: &random) { device.programs[digest] = false }
        default:
            (device.hasNetwork, device.hasKeyFile, device.isDiskFull, device.isHostHostile) = (true, true, false, false)
        }
    }
}
