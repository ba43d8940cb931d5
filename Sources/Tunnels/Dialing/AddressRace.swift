// Performs a `DialPlan` on sockets: starts each address at its time, and keeps the best one that connects.

internal import Glibc
internal import PikoBase
internal import PikoReactor

/// The TCP handshakes of one dial to a server with several addresses. Its owner limits the time.
final class AddressRace: ChannelDelegate {
    private struct Attempt {
        let address: SocketAddress
        let stream: Stream
        /// As the kernel measured it in the handshake. Nil until then.
        var roundTrip: Duration?
    }

    /// The race has stalled if nobody has answered this long after the last step.
    private static let stallTime = Duration.seconds(1)

    private let dialer: Dialer
    private(set) var plan: DialPlan
    private var nextStep = 0
    private var hasStalled = false
    private var mayRepeat = true
    private var attempts: [Attempt] = []
    private var lastError = SystemError(code: ECONNRESET, call: "connect")
    private var timer: CallbackTimer?
    /// Runs while a connected address waits for a better one.
    private var tolerance: CallbackTimer?
    /// Returns the plan to go on with.
    private let stalled: () -> DialPlan
    private let completion: (Result<(Stream, SocketAddress), SystemError>) -> Void

    /// `completion` runs once, later, unless the race is cancelled. The stream has no delegate yet.
    init(
        _ plan: DialPlan, dialer: Dialer, stalled: @escaping () -> DialPlan,
        completion: @escaping (Result<(Stream, SocketAddress), SystemError>) -> Void
    ) {
        self.plan = plan
        self.dialer = dialer
        self.stalled = stalled
        self.completion = completion
        super.init()
        startNext()
    }

    var ways: [NetworkWay] { attempts.compactMap { NetworkWay(local: $0.stream.local, peer: $0.address) } }

    func cancel() {
        timer.take()?.cancel()
        tolerance.take()?.cancel()
        for attempt in exchange(&attempts, with: []) { attempt.stream.closeNow() }
    }

    private func run(after delay: Duration, _ body: @escaping () -> Void) {
        timer?.cancel()
        timer = CallbackTimer(dialer.loop, body)
        timer?.schedule(after: delay)
    }

    private func startNext() {
        while nextStep < plan.steps.count {
            open(plan.steps[nextStep].address)
            nextStep += 1
            guard nextStep < plan.steps.count, !attempts.isEmpty else { continue }
            let delay = plan.steps[nextStep].delay
            if delay > .zero { return run(after: delay) { [self] in startNext() } }
        }
        guard attempts.isEmpty else { return run(after: Self.stallTime) { [self] in stall() } }
        run(after: .zero) { [self] in
            cancel()
            completion(.failure(lastError))
        }
    }

    private func open(_ address: SocketAddress) {
        do throws(SystemError) {
            let stream = try dialer.open(.network(address))
            stream.delegate = self
            attempts.append(Attempt(address: address, stream: stream))
        } catch {
            lastError = error
        }
    }

    private func stall() {
        hasStalled = true
        let next = stalled()
        // DNS may have dropped an address meanwhile, and only the addresses of the plan can win.
        let isComplete = attempts.allSatisfy { attempt in next.steps.contains { $0.address == attempt.address } }
        plan = next
        nextStep = plan.steps.count
        guard isComplete else {
            cancel()
            return startOver()
        }
        run(after: PathTuning.redialTime - Self.stallTime) { [self] in startOver() }
    }

    private func startOver() {
        nextStep = 0
        startNext()
    }

    private func connection(to address: SocketAddress?) -> Attempt? {
        attempts.first { $0.address == address && $0.roundTrip != nil }
    }

    private func decide(mayWait: Bool) {
        let best = plan.best { connection(to: $0)?.roundTrip }
        guard let leader = connection(to: best) else { return }
        let firstAlive = plan.steps.first { step in attempts.contains { $0.address == step.address } }
        if mayWait, firstAlive?.address != leader.address {
            if tolerance?.isScheduled == true { return }
            tolerance = CallbackTimer(dialer.loop) { [self] in decide(mayWait: false) }
            tolerance?.schedule(after: DialPlan.tolerance)
            return
        }
        attempts = attempts.filter { $0.stream !== leader.stream }
        cancel()
        leader.stream.delegate = nil
        completion(.success((leader.stream, leader.address)))
    }

    // MARK: From the sockets

    override func streamConnected(_ stream: Stream) {
        guard let index = attempts.firstIndex(where: { $0.stream === stream }) else { return }
        if hasStalled, mayRepeat, plan.measuresDistance {
            // The network is back. Which repeated packet got through first says nothing about distance.
            mayRepeat = false
            cancel()
            return startOver()
        }
        attempts[index].roundTrip = stream.sendState?.roundTrip ?? .zero
        decide(mayWait: true)
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) {
        guard let index = attempts.firstIndex(where: { $0.stream === channel }) else { return }
        attempts.remove(at: index)
        if case .system(let code) = error { lastError = SystemError(code: code, call: "connect") }
        if attempts.isEmpty { startNext() } else { decide(mayWait: true) }
    }
}
