// Answers workers' questions about logins. Each answer comes from a helper process, which talks to the provider and holds no privileges.

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoHelperJobs
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Runs a bounded number of helpers for each provider, so that a provider that hangs delays only its own visitors.
final class LoginService {
    private typealias Reply = (String?) -> Void

    private final class Queue {
        var running = 0
        var waiting: [(job: LoginJob, deadline: Instant, reply: Reply)] = []
        /// The authorization URL, and when it must be looked up again.
        var address: (issuer: String, url: String, end: Instant)?
        /// Everyone who waits for the running look-up of that URL.
        var askers: [Reply] = []
        /// That look-up, until it starts.
        var lookUp: LoginJob?
    }

    private let loop: Loop
    private let log: Logger
    private let counters: Counters
    private let lifecycle: Lifecycle
    private let helper: () -> HelperProcess.Program
    private var queues: [String: Queue] = [:]
    /// The worker and number of each open question. A worker repeats its questions after an upgrade, and a code works only once.
    private var open: Set<[UInt64]> = []
    private var helperCount = 0
    /// While true, no helper starts. The questions wait, and the workers repeat them to the next program.
    var isPaused = false { didSet { if oldValue, !isPaused { for queue in queues.values { advance(queue) } } } }
    var isBusy: Bool { helperCount > 0 }

    private static let runningMax = 8
    private static let waitingMax = 128
    /// For a helper, and for a place among the helpers.
    private static let timeout = Duration.seconds(10)
    private static let addressTime = Duration.seconds(60)

    init(_ parts: NodeParts, lifecycle: Lifecycle, counters: Counters, helper: @escaping () -> HelperProcess.Program) {
        loop = parts.loop
        log = parts.log
        self.lifecycle = lifecycle
        self.counters = counters
        self.helper = helper
    }

    func ask(_ question: LoginQuestion, from link: WorkerLink) {
        let key = [UInt64(link.worker), question.number]
        guard open.insert(key).inserted else { return }
        let reply: Reply = { [unowned self, weak link] value in
            open.remove(key)
            if let link { FeatureUpdate.login(LoginAnswer(number: question.number, value: value)).send(to: [link]) }
        }
        let rules = lifecycle.setup.config.rules
        guard let provider = rules.providers.first(where: { $0.id == question.provider }) else { return reply(nil) }
        let queue = queues[provider.id] ?? Queue()
        queues[provider.id] = queue
        var job = LoginJob(provider, callbackURL: rules.callbackURL)
        if question.code.isEmpty { return findAddress(job, queue, reply) }
        (job.code, job.verifier, job.nonce, job.groups) = (question.code, question.verifier, question.nonce, question.groups)
        guard queue.waiting.count < Self.waitingMax else { return shed(reply) }
        queue.waiting.append((job, loop.now + Self.timeout, reply))
        advance(queue)
    }

    private func shed(_ reply: Reply) {
        counters.count(LoginCounter.shed)
        reply(nil)
    }

    private func findAddress(_ job: LoginJob, _ queue: Queue, _ reply: @escaping Reply) {
        if let known = queue.address, known.issuer == job.provider.issuer, loop.now < known.end { return reply(known.url) }
        guard queue.askers.count < Self.waitingMax else { return shed(reply) }
        queue.askers.append(reply)
        guard queue.askers.count == 1 else { return }
        queue.lookUp = job
        advance(queue)
    }

    private func advance(_ queue: Queue) {
        guard !isPaused else { return }
        if let job = queue.lookUp.take() {
            run(job, queue) { [self] url in
                queue.address = url.map { (job.provider.issuer, $0, loop.now + Self.addressTime) }
                for asker in exchange(&queue.askers, with: []) { asker(url) }
            }
        }
        while queue.running < Self.runningMax, !queue.waiting.isEmpty {
            let (job, deadline, reply) = queue.waiting.removeFirst()
            guard loop.now < deadline else {
                shed(reply)
                continue
            }
            queue.running += 1
            run(job, queue) { [self] identity in
                if identity != nil { counters.count(LoginCounter.completed) }
                reply(identity)
                queue.running -= 1
                advance(queue)
            }
        }
    }

    private func run(_ job: LoginJob, _ queue: Queue, done: @escaping Reply) {
        let failed = { [self] (reason: String) in
            log.warn(.server, "a login failed at the provider") {
                $0.field("provider", job.provider.id)
                $0.field("err", reason)
                $0.field("hint", "check the provider with piko server diagnose")
            }
            done(nil)
        }
        do throws(SystemError) {
            // The helper keeps itself alive until it has ended.
            _ = try HelperCall(loop, helper(), job, timeout: Self.timeout) { [self] result in
                helperCount -= 1
                switch result {
                case .success(let bytes): done(String(decoding: bytes, as: UTF8.self))
                case .failure(let error): failed(error.description)
                }
            }
            helperCount += 1
        } catch {
            failed("\(error)")
        }
    }
}
