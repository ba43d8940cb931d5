// Decides which program a device runs: the installed one, or one that an update has stored. Pure; `Updater` performs its actions.
// Each process has a machine of its own. They share only the state folder and the marker. docs/dev/protocol-updates.md has the rules.

internal import PikoBase
internal import PikoFleet

/// One process's decisions about updates.
///
///     installed:  idle ──► checking the kept program ──► handingOver ──► ended
///     any:        idle ──order──► fetching ──► handingOver ──► guarding ──► ended
///     stored:     idle ──the same order──► trial ──► keeping ──► idle
///     stored:     no tunnel, no order, a failed trial or a revert ──► handingBack ──► ended
///     installed:  idle ──revert──► deleting ──► idle
struct UpdateMachine {
    enum Event: Equatable {
        /// This process is the service's main one, and has made its first attempt to connect.
        case began
        case connection(isUp: Bool)
        case update(id: String, SignedUpdate, trial: Duration)
        case revert(id: String)
        case progress(percent: Int)
        /// The last `fetch`, `check`, `keep` or `deletePrograms` has ended.
        case finished(UpdateFailure?)
        /// Another process has taken over, also after SIGUSR2.
        case handedOver
        case handoverFailed(String)
        /// The successor has been kept, has handed over, or has ended.
        case trialOver
        case stopping
        /// The deadline has come.
        case time
    }

    enum Action: Equatable {
        /// Delete all programs but these two, download the first, and check its digest.
        case fetch(UpdateText.Program, sparing: String?)
        case cancelFetch
        case check(digest: String)
        /// Hand over to this stored program, but only if the marker can be written.
        case start(digest: String, UpdateMarker)
        case handBack(reason: String)
        case write(UpdateMarker)
        /// Replace `kept`, and then delete all other programs.
        case keep(SignedUpdate, digest: String)
        case deletePrograms
        /// Tell the process before that it need not wait.
        case releasePredecessor
        case askSuccessorToHandBack
        case killSuccessor
        case explain(whyNotKept: String)
    }

    struct Result: Equatable {
        enum State: Equatable {
            case running(String)
            case done
            case failed(UpdateFailure)
        }

        var id: String
        var state: State
    }

    private struct Order {
        var id: String
        var signed: SignedUpdate
        var text: UpdateText
        var program: UpdateText.Program
        var trial: Duration
    }

    private enum Phase {
        case starting
        case idle
        case checking(digest: String)
        case fetching(Order, percent: Int)
        case handingOver(Order?)
        case guarding(until: Instant, hasAsked: Bool)
        case trial(Order, until: Instant)
        case keeping(Order)
        case handingBack(revert: String?)
        case deleting(id: String)
        case ended
    }

    /// How long each program gets before the other one has its turn.
    static let timeout = Duration.seconds(600)
    /// How long after its trial a program waits for the order to come again. A dead tunnel would look connected for longer than a trial.
    static let confirmationTime = Duration.seconds(30)
    /// From SIGUSR2 to SIGKILL.
    static let handBackTime = Duration.seconds(60)

    /// The state of the last order.
    private(set) var result: Result?
    private let build: UpdateBuild
    /// The digest of this process's program. Nil for the installed one.
    private let ownDigest: String?
    private let fallbacks: Int
    private let foundMark: Bool
    private var phase = Phase.starting
    private var kept: KeptProgram
    private var isOwnKept: Bool
    /// When the installed program tries the kept one, or a stored one stops waiting for its order.
    private var changeAt = Instant.never
    /// Nil while there is a tunnel.
    private var offlineSince: Instant?

    init(_ build: UpdateBuild, ownDigest: String?, marker: UpdateMarker?, _ facts: UpdateFacts, now: Instant) {
        self.build = build
        self.ownDigest = ownDigest
        foundMark = marker != nil
        fallbacks = max(0, (marker?.handovers ?? 0) - (ownDigest == nil ? 0 : 1))
        kept = KeptProgram(facts, build)
        isOwnKept = ownDigest == nil ? false : ownDigest == kept.digest
        offlineSince = now
        guard let marker, let id = marker.order, marker.failure != nil || marker.digest != ownDigest else { return }
        result = Result(id: id, state: .failed(UpdateFailure(marker.failure ?? "the new program has ended during its trial")))
    }

    var deadline: Instant {
        switch phase {
        case .idle: min(changeAt, offlineLimit)
        case .fetching: offlineLimit
        case .trial(_, let end): offlineSince == nil ? end + Self.confirmationTime : min(end, offlineLimit)
        case .guarding(let end, _): end
        case .starting, .checking, .handingOver, .keeping, .handingBack, .deleting, .ended: .never
        }
    }

    /// Whether this process must stay, although it has handed over.
    var isGuarding: Bool { if case .guarding = phase { true } else { false } }

    /// Whether this process still speaks for the device.
    var isInCharge: Bool { if case .ended = phase { false } else { !isGuarding } }

    /// Orders are repeated, so one that comes at another time can be dropped.
    var takesOrders: Bool {
        switch phase {
        case .idle, .fetching, .trial: true
        default: false
        }
    }

    /// Whether a handover may be near, which would lose any other order.
    var isBusy: Bool {
        switch phase {
        case .starting, .idle: false
        default: true
        }
    }

    /// Nil if there is nothing to tell.
    var report: UpdateReport? {
        var report = UpdateReport()
        switch phase {
        case .fetching(_, let percent): (report.state, report.percent) = (.downloading, percent)
        case .handingOver(.some), .trial, .keeping: report.state = .onTrial
        case _ where ownDigest != nil: report.state = isOwnKept ? .kept : .onTrial
        default: report.state = kept.verdict == .nothing ? nil : .notRunning
        }
        guard report.state != nil || kept.text != nil || fallbacks > 0 else { return nil }
        report.installed = build.installed
        report.kept = isOwnKept || kept.verdict != .nothing ? kept.text?.version : nil
        report.serial = kept.text?.serial
        report.signed = kept.signed
        report.fallbacks = fallbacks
        return report
    }

    /// `facts` reads the device's files, so it is called only when they matter.
    mutating func handle(_ event: Event, now: Instant, facts: () -> UpdateFacts) -> [Action] {
        switch (phase, event) {
        case (_, .connection(let isUp)):
            offlineSince = isUp ? nil : offlineSince ?? now
            return []
        case (.starting, .began):
            phase = .idle
            if ownDigest == nil, !foundMark { return kept.verdict == .nothing ? [] : tryKept(facts(), now) }
            if !isOwnKept { changeAt = now + Self.timeout }
            return []
        case (.trial(let order, let end), .update(let id, _, _)) where id == order.id && now >= end:
            phase = .keeping(order)
            return [.keep(order.signed, digest: order.program.digest)]
        case (_, .update(let id, let signed, let trial)) where takesOrders && id != result?.id:
            return take(id, signed, trial: trial, facts(), now)
        case (_, .revert(let id)) where takesOrders && id != result?.id:
            return revert(id)
        case (.fetching(let order, _), .progress(let percent)):
            fetch(order, percent: percent)
            return []
        case (_, .finished(let failure)):
            return finished(failure, facts, now)
        case (.handingOver(let order?), .handedOver):
            phase = .guarding(until: now + order.trial + Self.timeout, hasAsked: false)
            return ownDigest == nil ? [] : [.releasePredecessor]
        case (_, .handedOver):
            return leave(to: .ended) + (ownDigest == nil ? [] : [.releasePredecessor])
        case (_, .handoverFailed(let reason)):
            return handoverFailed(reason, now)
        case (_, .stopping), (.guarding, .trialOver):
            return leave(to: .ended)
        case (_, .time) where now >= deadline:
            return timeIsOver(facts, now)
        default:
            return []
        }
    }

    // MARK: Orders

    /// A new order replaces one that is under way, because its command may have been interrupted.
    private mutating func take(_ id: String, _ signed: SignedUpdate, trial: Duration, _ facts: UpdateFacts, _ now: Instant) -> [Action] {
        kept = KeptProgram(facts, build)
        let order: Order
        do {
            let (text, program) = try kept.admit(signed, facts, build)
            order = Order(id: id, signed: signed, text: text, program: program, trial: trial)
        } catch {
            result = Result(id: id, state: .failed(error))
            return []
        }
        switch phase {
        case .fetching(let running, let percent) where running.program == order.program:
            fetch(order, percent: percent)
            return []
        case .trial(let running, let end) where running.program.digest == order.program.digest:
            return beginTrial(order, until: end)
        case _ where order.program.digest == ownDigest:
            return beginTrial(order, until: now + trial)
        default:
            let actions = leave(to: .idle)
            fetch(order, percent: 0)
            return actions + [.fetch(order.program, sparing: kept.digest)]
        }
    }

    private mutating func fetch(_ order: Order, percent: Int) {
        phase = .fetching(order, percent: percent)
        result = Result(id: order.id, state: .running("downloading \(percent)%"))
    }

    private mutating func beginTrial(_ order: Order, until end: Instant) -> [Action] {
        result = Result(id: order.id, state: .running("on trial"))
        return leave(to: .trial(order, until: end)) + [.write(marker(for: order))]
    }

    private mutating func revert(_ id: String) -> [Action] {
        result = Result(id: id, state: .running("reverting"))
        guard ownDigest != nil else { return leave(to: .deleting(id: id)) + [.deletePrograms] }
        // A revert is no fall-back, so this program's own start does not count.
        let marker = UpdateMarker(handovers: fallbacks)
        return leave(to: .handingBack(revert: id)) + [.write(marker), .handBack(reason: "the server has ordered a revert")]
    }

    // MARK: Outcomes

    private mutating func finished(_ failure: UpdateFailure?, _ facts: () -> UpdateFacts, _ now: Instant) -> [Action] {
        switch (phase, failure) {
        case (.checking(let digest), nil):
            phase = .handingOver(nil)
            return [.start(digest: digest, UpdateMarker(handovers: fallbacks + 1))]
        case (.checking, let failure?):
            return postponeKept(failure.reason, now)
        case (.fetching(let order, _), nil):
            phase = .handingOver(order)
            result = Result(id: order.id, state: .running("starting"))
            return [.start(digest: order.program.digest, marker(for: order))]
        case (.fetching(let order, _), let failure?):
            conclude(order.id, failure)
            return []
        case (.keeping(let order), nil):
            kept = KeptProgram(facts(), build)
            (isOwnKept, changeAt) = (true, .never)
            conclude(order.id, nil)
            return [.write(plainMark), .releasePredecessor]
        case (.keeping, let failure?):
            return handBack(failure.reason)
        case (.deleting(let id), _):
            kept = KeptProgram(facts(), build)
            conclude(id, failure)
            return []
        default:
            return []
        }
    }

    private mutating func handoverFailed(_ reason: String, _ now: Instant) -> [Action] {
        switch phase {
        case .handingOver(nil):
            return [.write(plainMark)] + postponeKept(reason, now)
        case .handingOver(let order?):
            conclude(order.id, UpdateFailure("the new program did not start: \(reason)"))
            return [.write(plainMark)]
        case .handingBack(let revert):
            phase = .idle
            if let revert { conclude(revert, UpdateFailure("the installed program did not start: \(reason)")) }
            if !isOwnKept { changeAt = now + Self.timeout }
            if offlineSince != nil { offlineSince = now }
            return revert == nil ? [] : [.write(plainMark)]
        default:
            return []
        }
    }

    private mutating func conclude(_ id: String, _ failure: UpdateFailure?) {
        phase = .idle
        result = Result(id: id, state: failure.map { .failed($0) } ?? .done)
    }

    // MARK: Time

    private var offlineLimit: Instant { ownDigest == nil ? .never : (offlineSince ?? .never) + Self.timeout }

    private mutating func timeIsOver(_ facts: () -> UpdateFacts, _ now: Instant) -> [Action] {
        switch phase {
        case .guarding(_, hasAsked: false):
            phase = .guarding(until: now + Self.handBackTime, hasAsked: true)
            return [.askSuccessorToHandBack]
        case .guarding:
            phase = .guarding(until: .never, hasAsked: true)
            return [.killSuccessor]
        case _ where now >= offlineLimit:
            return handBack("the program had no tunnel for ten minutes")
        case .trial:
            return handBack("the new program did not hear from the server at the end of its trial")
        default:
            return ownDigest == nil ? tryKept(facts(), now) : handBack("the new program has not received its order")
        }
    }

    private mutating func tryKept(_ facts: UpdateFacts, _ now: Instant) -> [Action] {
        kept = KeptProgram(facts, build)
        changeAt = .never
        switch kept.verdict {
        case .nothing:
            return []
        case .blocked(let reason):
            return postponeKept(reason, now)
        case .runs(let digest):
            phase = .checking(digest: digest)
            return [.check(digest: digest)]
        }
    }

    private mutating func postponeKept(_ reason: String, _ now: Instant) -> [Action] {
        phase = .idle
        changeAt = now + Self.timeout
        return [.explain(whyNotKept: reason)]
    }

    /// An order that is under way fails. The marker takes the reason to the installed program, which reports it.
    private mutating func handBack(_ reason: String) -> [Action] {
        var actions: [Action] = []
        switch phase {
        case .fetching(let order, _), .trial(let order, _), .keeping(let order):
            result = Result(id: order.id, state: .failed(UpdateFailure(reason)))
            actions = [.write(UpdateMarker(handovers: fallbacks + 1, order: order.id, failure: reason))]
        default:
            break
        }
        return leave(to: .handingBack(revert: nil)) + actions + [.handBack(reason: reason)]
    }

    private mutating func leave(to next: Phase) -> [Action] {
        defer { phase = next }
        if case .fetching = phase { return [.cancelFetch] }
        return []
    }

    // MARK: The marker

    /// The marker while this process serves without an order.
    private var plainMark: UpdateMarker { UpdateMarker(handovers: fallbacks + (ownDigest == nil ? 0 : 1)) }

    private func marker(for order: Order) -> UpdateMarker {
        UpdateMarker(handovers: fallbacks + 1, order: order.id, digest: order.program.digest)
    }
}
