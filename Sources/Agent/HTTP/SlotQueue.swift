// Holds the requests that a full service has turned away, until one of its connections is free.
//
// A small device takes about eight connections, and closes further ones unanswered. That is enough for a browser's six over HTTP/1.1,
// but over HTTP/2 a browser asks for all of a page's files at once.

internal import PikoBase
internal import PikoReactor
internal import PikoTransport

/// Counts who holds a slot at one service, and passes each free slot to the request that has waited longest.
final class SlotQueue {
    /// The waiting requests give up when no slot has come free for this long. Event streams can hold theirs for ever.
    private static let waitTimeout = Duration.seconds(5)

    private let loop: Loop
    private let pool: UpstreamPool
    private var waiting: [(owner: ObjectIdentifier, resume: (_ hasSlot: Bool) -> Void)] = []
    private var timer: CallbackTimer?
    /// The requests that are dialing or have a connection.
    private var requests = 0
    /// The connections that the service is about to close.
    private var closes = 0
    /// A round starts when the first request waits, and with each free slot.
    private var round: UInt64 = 0
    /// The requests from before this round. If they all fail, the service is dead instead of full.
    private var awaited = 0

    init(_ loop: Loop, pool: UpstreamPool) {
        self.loop = loop
        self.pool = pool
        timer = CallbackTimer(loop) { [unowned self] in giveUp() }
    }

    var isEmpty: Bool { waiting.isEmpty }

    /// Whether the service has other connections than that of the request at hand.
    var hasOthers: Bool { requests > 1 || closes > 0 || pool.count > 0 }

    /// Returns the round, for `leave`.
    func enter() -> UInt64 {
        requests += 1
        return round
    }

    /// `freesSlot`: false if the service has not accepted the request's connection.
    func leave(enteredIn entry: UInt64, freesSlot: Bool) {
        requests -= 1
        if entry < round { awaited -= 1 }
        guard !waiting.isEmpty else { return }
        // A connection that is still closing passes its slot on later.
        if pool.count > 0 || freesSlot && closes == 0 { return resumeFirst() }
        if awaited == 0, closes == 0 { giveUp() }
    }

    /// `resume` runs once, unless the owner cancels. The owner must leave next, which may run it at once.
    func wait(_ owner: AnyObject, resume: @escaping (_ hasSlot: Bool) -> Void) {
        if waiting.isEmpty { startRound() }
        waiting.append((ObjectIdentifier(owner), resume))
    }

    func cancel(_ owner: AnyObject) { waiting.removeAll { $0.owner == ObjectIdentifier(owner) } }

    /// Lets the service close the channel first.
    func awaitClose(of channel: Channel) {
        guard closes < CloseWait.countMax else { return channel.close() }
        closes += 1
        let wait = CloseWait(loop, for: channel) { [self] in
            closes -= 1
            if !waiting.isEmpty { resumeFirst() }
        }
        wait.start()
    }

    private func resumeFirst() {
        waiting.removeFirst().resume(true)
        startRound()
    }

    private func startRound() {
        round += 1
        awaited = requests
        timer?.schedule(after: Self.waitTimeout)
    }

    private func giveUp() {
        while !waiting.isEmpty { waiting.removeFirst().resume(false) }
    }
}
