// Lends each UDP socket to one worker, preferably the one with the endpoint's tunnel. While a socket changes hands, its datagrams wait in the
// kernel. With `SO_REUSEPORT`, most flows would move to another socket whenever the workers change.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The supervisor's part in UDP.
final class PortLender: NodeFeature {
    private final class Loan {
        /// The workers that may have the socket. After an upgrade, that is all of them.
        var holders: Set<UInt32> = []
        /// Where the last holder leaves the flows. Set from the recall to the next loan.
        var flows: OwnedDescriptor?
        /// When a recall stops waiting for its answers.
        var deadline: Instant?
        /// Until then a serving worker keeps the socket, even if another one would suit it better.
        var keptUntil = Instant(nanoseconds: 0)
    }

    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let registry: Registry
    private let counters: Counters
    private let claimant: (UInt16) -> String?
    /// By the socket's address.
    private var loans: [String: Loan] = [:]
    private lazy var timer = CallbackTimer(parts.loop) { [unowned self] in review() }

    /// Each step puts descriptors into a worker's socket, and the kernel limits those.
    private static let stepsMax = 32

    /// `claimant`: the endpoint that has claimed a port.
    init(_ parts: NodeParts, lifecycle: Lifecycle, registry: Registry, counters: Counters, claimant: @escaping (UInt16) -> String?) {
        (self.parts, self.lifecycle, self.registry, self.counters, self.claimant) = (parts, lifecycle, registry, counters, claimant)
    }

    private var workers: [WorkerProcess] { registry.processes.workers.filter(\.link.hasGreeted) }

    func start() {
        for socket in parts.ports.udpSockets {
            let loan = Loan()
            (loan.holders, loan.keptUntil) = (Set(workers.map(\.worker)), parts.loop.now + .seconds(1))
            loans[socket.address.description] = loan
        }
        parts.ports.udpChanged = { [unowned self] in reviewSoon() }
        reviewSoon()
    }

    func configurationChanged() { reviewSoon() }

    func workerEnded(_ worker: UInt32) {
        for loan in loans.values { loan.holders.remove(worker) }
        reviewSoon()
    }

    func receive(_ request: FeatureRequest, from process: WorkerProcess) {
        guard case .portLoan(let answer) = request, let loan = loans[answer.address] else { return }
        loan.holders.remove(process.worker)
        if loan.deadline != nil { reviewSoon() }
    }

    private func reviewSoon() { timer.schedule(after: .zero) }

    private func review() {
        guard !lifecycle.isFrozen, !parts.ports.holdsTraffic else { return }
        let (now, serving) = (parts.loop.now, workers.filter(\.isServing))
        for loan in loans.values where loan.deadline ?? .never <= now { loan.holders = [] }
        var steps = loans.values.count { $0.deadline != nil && !$0.holders.isEmpty }
        var closed = loans
        var isSettled = true
        for (address, descriptor) in parts.ports.udpSockets {
            let name = address.description
            let loan = closed.removeValue(forKey: name) ?? Loan()
            loans[name] = loan
            let fit = now < loan.keptUntil && !loan.holders.isEmpty ? serving : suited(serving, for: address.port)
            let isKnown = loan.holders.count == 1 || now < loan.keptUntil
            if loan.deadline == nil, isKnown, fit.contains(where: { loan.holders.contains($0.worker) }) { continue }
            isSettled = false
            guard !fit.isEmpty, steps < Self.stepsMax else { continue }
            if loan.holders.isEmpty {
                lend(name, descriptor, loan, to: fit[Int(address.port) % fit.count])
                steps += 1
            } else if loan.deadline == nil {
                recall(name, loan)
                counters.count(udp: .portMoves)
                steps += 1
            }
        }
        for (name, loan) in closed {
            if loan.holders.isEmpty { loans[name] = nil }
            guard loan.deadline == nil, steps < Self.stepsMax else { continue }
            recall(name, loan)
            steps += 1
        }
        if !loans.isEmpty { timer.schedule(after: isSettled && closed.isEmpty ? .seconds(1) : .milliseconds(10)) }
    }

    /// The workers with a tunnel of the port's endpoint, or else all.
    private func suited(_ serving: [WorkerProcess], for port: UInt16) -> [WorkerProcess] {
        guard let entry = lifecycle.setup.config.proxy.ports.first(where: { $0.isUDP && $0.address.numbers.contains(port) }),
            let endpoint = entry.route == .agents ? claimant(port) : entry.endpointID
        else { return serving }
        let hosts = registry.routes.lookup(endpoint).entries.filter { $0.tunnels > 0 }.map(\.worker)
        let near = serving.filter { hosts.contains($0.worker) }
        return near.isEmpty ? serving : near
    }

    private func lend(_ name: String, _ socket: Int32, _ loan: Loan, to process: WorkerProcess) {
        guard let file = flowsFile(loan) else { return }
        send(PortLoan(.lend, name), [socket, file], to: process.worker)
        (loan.holders, loan.deadline, loan.keptUntil) = ([process.worker], nil, parts.loop.now + .seconds(1))
        loan.flows = nil
    }

    private func recall(_ name: String, _ loan: Loan) {
        guard let file = flowsFile(loan) else { return }
        loan.deadline = parts.loop.now + .seconds(2)
        for worker in loan.holders { send(PortLoan(.recall, name), [file], to: worker) }
    }

    /// Nil while the process is out of descriptors. The next review tries again.
    private func flowsFile(_ loan: Loan) -> Int32? {
        if loan.flows == nil { loan.flows = try? MemoryFile.make(name: "piko-flows", holding: Span()) }
        return loan.flows?.raw
    }

    private func send(_ step: PortLoan, _ descriptors: [Int32], to worker: UInt32) {
        registry.processes[worker]?.link.send(step.packet.message, fields: step.packet.fields, lending: descriptors)
    }
}
