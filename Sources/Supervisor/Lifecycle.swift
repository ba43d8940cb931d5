// Drives the `SupervisorMachine`, and records which configurations are in effect and which change is in progress.

import PikoReactor

/// The state that the node's parts check before they act.
final class Lifecycle {
    private(set) var machine: SupervisorMachine
    /// The configuration of each running generation.
    var setups: [UInt32: GenerationSetup]
    var change = NodeChange.none
    /// Closed while a thread writes shared settings, and until the node has reloaded with them.
    let gate = ChangeGate()
    /// True while the node is handed over to another program. The machine gets no more events.
    var isFrozen = false
    /// Starts a worker process. Returns false if that fails.
    var startWorker: (_ worker: UInt32, _ generation: UInt32, _ place: Int, GenerationSetup) -> Bool = { _, _, _, _ in false }
    /// Performs every other action of the machine.
    var perform: (SupervisorAction) -> Void = { _ in }
    private let loop: Loop
    private(set) lazy var clock = CallbackTimer(loop) { [unowned self] in handle(.tick) }

    init(_ loop: Loop, _ machine: SupervisorMachine, setups: [UInt32: GenerationSetup]) {
        self.loop = loop
        self.machine = machine
        self.setups = setups
    }

    /// The configuration that new connections are served with.
    var setup: GenerationSetup {
        guard let setup = setups[machine.currentGeneration] else { preconditionFailure("a generation without its configuration") }
        return setup
    }

    /// Gives an event to the machine and does what it says.
    func handle(_ event: SupervisorEvent) {
        if isFrozen { return }
        var failed: [UInt32] = []
        for action in machine.handle(event, now: loop.now) where !isFrozen {
            if case .start(let worker, let generation, let place) = action {
                guard let setup = setups[generation] else { preconditionFailure("a generation without its configuration") }
                if !startWorker(worker, generation, place, setup) { failed.append(worker) }
            } else {
                perform(action)
            }
        }
        clock.schedule(at: machine.nextDeadline)
        for worker in failed { handle(.workerEnded(worker)) }
    }

    /// Starts a graceful shutdown. Other nodes get `announceTime` to hear of it first.
    func terminate(announceTime: Duration) {
        machine.announceTime = announceTime
        handle(.terminate)
    }
}
