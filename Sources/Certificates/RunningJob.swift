// The supervisor's side of one `piko acme-order`: it sets up the challenges that the helper asks for, and passes the other steps on.

import PikoBase
import PikoConfig
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoReactor
import PikoTelemetry
import PikoText

/// One order or one check, until its result.
final class RunningJob {
    /// Locks and turns that are held until the result is stored, or until the account is registered.
    var locks: [AnyObject?] = []
    var accountLocks: [AnyObject?] = []
    private let loop: Loop
    private let log: Logger
    private let solver: Solver
    private let name: String
    private let hook: String
    private var helper: HelperProcess?
    private var step: ((OrderMessage) -> Void)?
    private var posted: String?
    private var hooked: Challenge?
    private var limit: CallbackTimer?
    private var watch: CallbackTimer?

    /// How long other nodes may take to pick up a challenge.
    private static let confirmationTime = Duration.seconds(5)

    init(_ parts: any FeatureParts, _ solver: Solver, name: String, hook: String) {
        (loop, log) = (parts.loop, parts.log)
        self.solver = solver
        self.name = name
        self.hook = hook
    }

    func start(_ program: HelperProcess.Program, _ job: CertificateJob, step: @escaping (OrderMessage) -> Void) throws(SystemError) {
        helper = try HelperProcess(
            loop, program, arguments: [ACMEHelper.orderWord], environment: ChildEnvironment.proxies, bytesMax: JSONValue.bytesMax
        ) { [weak self] line in
            let message = line.flatMap { JSONValue(document: $0) }
            self?.withStorage { $0.heard(message.flatMap(OrderMessage.init)) }
        }
        self.step = step
        helper?.send(job.json.documentBytes)
        limit = CallbackTimer(loop) { [unowned self] in withStorage { $0.fail("the order took longer than 5 minutes") } }
        limit?.schedule(after: ACMEHelper.timeMax)
    }

    /// Whether the CA may be validating. Stopping now could make the order fail.
    var hasChallenge: Bool { posted != nil || hooked != nil }

    /// Stops without a result. The stored record lets the next job continue the order.
    func cancel() {
        step = nil
        helper.take()?.stop()
        limit?.cancel()
        watch?.cancel()
        withdraw()
    }

    private func withdraw() {
        if let id = posted.take() { solver.withdraw(id) }
        guard let challenge = hooked.take() else { return }
        solver.dns.run(hook: hook, "remove", challenge) { [log] failure in
            if let failure { log.warn(.server, "cannot remove a TXT record") { $0.field("err", failure) } }
        }
    }

    private func withStorage(_ work: @escaping (RunningJob) -> Void) {
        solver.queue.whenIdle { [self] in if step != nil { work(self) } }
    }

    private func fail(_ text: String) { end(.failed(OrderFailure(text))) }

    private func end(_ result: OrderMessage) {
        let told = step
        cancel()
        told?(result)
    }

    func releaseLocks() {
        locks = []
        accountLocks = []
    }

    private func proceed() { helper?.send(JSONValue.object([]).documentBytes) }

    private func heard(_ message: OrderMessage?) {
        guard let message else { return fail("the process for the order ended without a result") }
        switch message {
        case .challenge(let kind, let answer):
            guard let challenge = Challenge(kind, host: Wildcard.base(of: name), answer: answer) else {
                return fail("the CA's challenge can't be used")
            }
            present(challenge)
        case .account, .order:
            step?(message)
            // The helper goes on once the disk has that step.
            withStorage { $0.proceed() }
        case .issued, .window, .failed: end(message)
        }
    }

    private func present(_ challenge: Challenge) {
        withdraw()
        if challenge.kind == .dns, !hook.isEmpty {
            hooked = challenge
            return solver.dns.run(hook: hook, "add", challenge) { [weak self] failure in
                if let failure { self?.withStorage { $0.fail(failure) } } else { self?.proceed() }
            }
        }
        let id = solver.post(challenge, for: name)
        let deadline = loop.now + Self.confirmationTime
        posted = id
        watch = CallbackTimer(loop) { [unowned self] in withStorage { $0.confirm(id, needsDNS: challenge.kind == .dns, until: deadline) } }
        watch?.schedule(after: .zero)
    }

    /// The CA may reach any node, so it hears from us only when all of them can answer.
    private func confirm(_ id: String, needsDNS: Bool, until deadline: Instant) {
        solver.findUnconfirmed(id) { [self] missing in
            if step != nil { decide(missing: missing, lacksDNS: needsDNS && !solver.dns.isCurrent, until: deadline) }
        }
    }

    private func decide(missing: [String], lacksDNS: Bool, until deadline: Instant) {
        if missing.isEmpty, !lacksDNS { return proceed() }
        guard loop.now >= deadline else { return watch?.schedule(after: .milliseconds(50)) ?? () }
        if lacksDNS { return fail(solver.dns.failure ?? "the name server for acme.dns.bind_addr does not respond") }
        log.warn(.server, "other nodes have not picked up a challenge, so it may fail") {
            $0.field("nodes", missing)
            $0.field("hint", "all nodes need the same acme settings, and a cluster key or one shared acme.storage")
        }
        proceed()
    }
}
