// A device around `UpdateMachine`: its disk, its service manager and its processes. The test decides when each job ends.

import PikoBase
import PikoFleet

@testable import PikoAgent

/// A signed text with one program, and how that program behaves.
struct SimulatedUpdate {
    enum Quality: CaseIterable {
        case good
        case doesNotStart
        case neverConnects
        /// It connects, but receives no order.
        case deaf
        /// It says "ready" and feeds the watchdog, and does nothing else. It also ignores SIGUSR2.
        case mute
    }

    let signed: SignedUpdate
    let serial: Int
    let version: Int
    let quality: Quality
    var digest: String { Self.digest(serial) }

    init(serial: Int, version: Int, _ quality: Quality = .good, key: UInt8 = SimulatedDevice.operatorKey) {
        self.serial = serial
        self.version = version
        self.quality = quality
        let text = "piko-agent-update \(serial) http://host/\n\(Self.digest(serial))  piko-agent-\(version).0.0-linux-amd64\n"
        signed = SignedUpdate(text: text, signature: [key] + text.utf8)
    }

    private static func digest(_ serial: Int) -> String { String(repeating: "0", count: 64 - String(serial).count) + String(serial) }
}

final class SimulatedDevice {
    final class Process {
        var machine: UpdateMachine
        /// Nil for the installed program.
        let update: SimulatedUpdate?
        var isConnected = false
        var successor: Process?
        /// The writes that are left of its job. A power cut may come between any two.
        var steps: [() -> Void] = []
        var quality: SimulatedUpdate.Quality { update?.quality ?? .good }

        init(_ machine: UpdateMachine, _ update: SimulatedUpdate?) {
            self.machine = machine
            self.update = update
        }
    }

    static let operatorKey: UInt8 = 1

    var now = Instant(nanoseconds: 0)
    var hasNetwork = true
    var hasKeyFile = true
    var isDiskFull = false
    /// Whether the programs' host sends other bytes.
    var isHostHostile = false
    var installedVersion = 1
    var kept: SignedUpdate?
    /// Whether each stored program has the bytes of its digest.
    var programs: [String: Bool] = [:]
    /// Every text that exists, by digest.
    var updates: [String: SimulatedUpdate] = [:]
    private(set) var main: Process?
    private(set) var guards: [Process] = []
    private(set) var violations: [String] = []
    private var marker: UpdateMarker?
    private var highestSerial = 0

    init() { restart() }

    var isReachable: Bool { main.map { $0.isConnected && $0.quality == .good } ?? false }

    // MARK: From outside

    /// The service manager ends all processes, and starts the installed program.
    func restart() {
        guards = []
        begin(launch(nil))
    }

    func cutPower() {
        marker = nil
        restart()
    }

    /// As after apt.
    func signalUpgrade() {
        guard let main, main.quality != .mute else { return }
        handOver(from: main, to: nil)
    }

    func deliver(_ event: UpdateMachine.Event) {
        if let main, isReachable { send(event, to: main) }
    }

    /// Lets time pass. `works`: whether the running job makes a step.
    func advance(by time: Duration, works: Bool = true) {
        now = now + time
        if let main { connect(main) }
        if works, let main, !main.steps.isEmpty { main.steps.removeFirst()() }
        for process in guards + [main].compactMap({ $0 }) where process.machine.deadline <= now {
            if process === main || guards.contains(where: { $0 === process }) { send(.time, to: process) }
        }
        guards.removeAll { !$0.machine.isGuarding }
    }

    // MARK: Processes

    private var facts: UpdateFacts {
        UpdateFacts(
            obstacle: hasKeyFile ? nil : "no key file", isSigned: { [hasKeyFile] in hasKeyFile && Self.isSigned($0) }, kept: kept,
            programs: programs.keys.sorted())
    }

    private static func isSigned(_ update: SignedUpdate) -> Bool { update.signature == [operatorKey] + update.text.utf8 }

    private func launch(_ update: SimulatedUpdate?) -> Process {
        guard let installed = ProgramVersion("\(installedVersion).0.0") else { preconditionFailure("no version") }
        let build = UpdateBuild(installed: installed, architecture: "amd64")
        return Process(UpdateMachine(build, ownDigest: update?.digest, marker: marker, facts, now: now), update)
    }

    private func begin(_ process: Process) {
        main = process
        connect(process)
        send(.began, to: process)
    }

    private func connect(_ process: Process) {
        let isUp = hasNetwork && process.quality != .neverConnects && process.quality != .mute
        guard isUp != process.isConnected else { return }
        process.isConnected = isUp
        send(.connection(isUp: isUp), to: process)
    }

    private func handOver(from old: Process, to update: SimulatedUpdate?) {
        let new = launch(update)
        connect(new)
        // The new process must connect as many listeners as the old one has.
        let isReady = new.quality == .mute || new.quality != .doesNotStart && (new.isConnected || !old.isConnected)
        guard isReady else { return send(.handoverFailed("not ready"), to: old) }
        old.successor = new
        send(.handedOver, to: old)
        guards.append(old)
        begin(new)
    }

    // MARK: Actions

    private func send(_ event: UpdateMachine.Event, to process: Process) {
        guard process.quality != .mute else { return }
        for action in process.machine.handle(event, now: now, facts: { facts }) { perform(action, in: process) }
    }

    private func finish(_ process: Process, unless hasFailed: Bool) {
        send(.finished(hasFailed ? UpdateFailure("it has failed") : nil), to: process)
    }

    private func perform(_ action: UpdateMachine.Action, in process: Process) {
        switch action {
        case .fetch(let program, let spared):
            process.steps = [
                { [self] in programs = programs.filter { $0.key == program.digest || $0.key == spared } },
                { [self] in if !isHostHostile, !isDiskFull, hasNetwork { programs[program.digest] = true } },
                { [self, unowned process] in finish(process, unless: programs[program.digest] != true) },
            ]
        case .cancelFetch:
            process.steps = []
        case .check(let digest):
            process.steps = [{ [self, unowned process] in finish(process, unless: programs[digest] != true) }]
        case .start(let digest, let written):
            marker = written
            judgeStart(of: digest)
            handOver(from: process, to: updates[digest])
        case .handBack:
            handOver(from: process, to: nil)
        case .write(let written):
            marker = written
        case .keep(let update, let digest):
            keep(update, digest: digest, in: process)
        case .deletePrograms:
            process.steps = [{ [self] in programs = [:] }, { [self, unowned process] in finish(process, unless: false) }]
        case .releasePredecessor:
            for old in guards where old.successor === process { send(.trialOver, to: old) }
        case .askSuccessorToHandBack:
            if process.successor === main { signalUpgrade() }
        case .killSuccessor:
            if process.successor === main { restart() }
        case .explain:
            break
        }
    }

    private func keep(_ update: SignedUpdate, digest: String, in process: Process) {
        if process.update?.digest != digest || !process.isConnected { violations.append("keeps a program that has not passed") }
        if process.update?.serial ?? 0 < highestSerial { violations.append("keeps an older serial") }
        guard !isDiskFull else { return finish(process, unless: true) }
        process.steps = [
            { [self, unowned process] in (kept, highestSerial) = (update, process.update?.serial ?? 0) },
            { [self] in programs = programs.filter { $0.key == digest } },
            { [self, unowned process] in finish(process, unless: false) },
        ]
    }

    private func judgeStart(of digest: String) {
        guard let update = updates[digest], Self.isSigned(update.signed), programs[digest] == true else {
            return violations.append("starts an unsigned program")
        }
        if update.serial < highestSerial { violations.append("starts a replayed program") }
    }
}
