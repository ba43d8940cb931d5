// The supervisor's side of one `piko acme-order`: it sets up the challenges that the helper asks for, and passes the other steps on.

import PikoBase
import PikoConfig
import PikoHelperJobs
import PikoJSON
import PikoReactor
import PikoTelemetry

/// One order or one check, until its result.
final class OrderRun {
    enum Step {
        case account(url: String)
        case order(url: String)
        case ended(Result<JSONValue, OrderFailure>)
    }

    /// Locks that are held until the end.
    var locks: [FileLock] = []
    let task: CertificateRecord.Task
    private let loop: Loop
    private let log: Logger
    private let board: ChallengeBoard
    private let name: String
    private let hook: String
    private var helper: CertificateHelper?
    private var step: ((Step) -> Void)?
    private var posted: String?
    private var hooked: Challenge?
    private var limit: CallbackTimer?
    private var watch: CallbackTimer?

    /// How long other nodes may take to pick up a challenge.
    private static let confirmationTime = Duration.seconds(5)

    init(_ parts: NodeParts, _ board: ChallengeBoard, _ task: CertificateRecord.Task, name: String, hook: String) {
        (loop, log) = (parts.loop, parts.log)
        self.board = board
        self.task = task
        self.name = name
        self.hook = hook
    }

    func start(_ program: HelperProcess.Program, _ job: JSONValue, step: @escaping (Step) -> Void) throws(SystemError) {
        helper = try CertificateHelper(loop, program, ACMEHelper.orderWord) { [weak self] message in
            self?.withStorage { $0.heard(message) }
        }
        self.step = step
        helper?.send(job)
        limit = CallbackTimer(loop) { [unowned self] in withStorage { $0.fail("the order took longer than 5 minutes") } }
        limit?.schedule(after: ACMEHelper.timeMax)
    }

    /// Whether the CA may be validating. Stopping now could make the order fail.
    var hasChallenge: Bool { posted != nil || hooked != nil }

    /// Stops without a result. The stored record lets the next run continue the order.
    func cancel() {
        step = nil
        helper.take()?.stop()
        limit?.cancel()
        watch?.cancel()
        withdraw()
    }

    private func withdraw() {
        if let id = posted.take() { board.withdraw(id) }
        guard let challenge = hooked.take() else { return }
        board.dns.run(hook: hook, "remove", challenge) { [log] failure in
            if let failure { log.warn(.server, "cannot remove a TXT record") { $0.field("err", failure) } }
        }
    }

    private func withStorage(_ work: @escaping (OrderRun) -> Void) {
        board.gate.pass { [self] in if step != nil { work(self) } }
    }

    private func fail(_ text: String) { end(.failure(OrderFailure(text: text))) }

    private func end(_ result: Result<JSONValue, OrderFailure>) {
        let told = step
        cancel()
        told?(.ended(result))
        locks = []
    }

    private func proceed() { helper?.send(.object([])) }

    private func heard(_ message: JSONValue?) {
        guard let message else { return fail("the process for the order ended without a result") }
        if let text = message["error"]?.string {
            var failure = OrderFailure(text: text, fault: OrderFault(rawValue: message.text("fault")) ?? .other)
            failure.retryAfter = min(message.number("retry_after"), OrderLedger.week)
            (failure.endsOrder, failure.isIssued) = (message["ends_order"] == .bool(true), message["issued"] == .bool(true))
            failure.hasReachedCA = message["reached"] == .bool(true)
            end(.failure(failure))
        } else if let challenge = Challenge(message, host: CertificateNames.host(of: name)) {
            present(challenge)
        } else if let url = message["account"]?.string ?? message["order"]?.string {
            step?(message["account"] != nil ? .account(url: url) : .order(url: url))
            proceed()
        } else {
            end(.success(message))
        }
    }

    private func present(_ challenge: Challenge) {
        withdraw()
        if challenge.kind == .dns, !hook.isEmpty {
            hooked = challenge
            return board.dns.run(hook: hook, "add", challenge) { [weak self] failure in
                if let failure { self?.withStorage { $0.fail(failure) } } else { self?.proceed() }
            }
        }
        let id = board.post(challenge)
        let deadline = loop.now + Self.confirmationTime
        posted = id
        watch = CallbackTimer(loop) { [unowned self] in withStorage { $0.confirm(id, needsDNS: challenge.kind == .dns, until: deadline) } }
        watch?.schedule(after: .zero)
    }

    /// The CA may reach any node, so it hears from us only when all of them can answer.
    private func confirm(_ id: String, needsDNS: Bool, until deadline: Instant) {
        let (missing, lacksDNS) = (board.unconfirmed(id), needsDNS && !board.dns.isCurrent)
        if missing.isEmpty, !lacksDNS { return proceed() }
        guard loop.now >= deadline else { return watch?.schedule(after: .milliseconds(50)) ?? () }
        if lacksDNS { return fail(board.dns.failure ?? "the name server for acme.dns.bind_addr does not respond") }
        log.warn(.server, "other nodes have not picked up a challenge, so it may fail") {
            $0.field("nodes", missing)
            $0.field("hint", "all nodes need acme.accept_terms and the same shared folder as acme.storage")
        }
        proceed()
    }
}
