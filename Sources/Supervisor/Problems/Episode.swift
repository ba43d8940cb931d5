// Turns single events into a problem with a start and an end.

import PikoBase

/// A run of events, such as dropped connections. It ends after a quiet time.
struct Episode {
    private let quiet: Duration
    private var start = Instant(nanoseconds: 0)
    private(set) var last: Instant?
    /// The events since its start.
    private(set) var count = 0
    private var total: UInt64?

    init(endingAfter quiet: Duration) { self.quiet = quiet }

    mutating func note(at now: Instant) {
        if since(at: now) == nil { (start, count) = (now, 0) }
        last = now
        count += 1
    }

    /// Notes an event if the counter has grown since the last call.
    mutating func follow(_ counter: UInt64, at now: Instant) {
        if let total, counter > total { note(at: now) }
        total = counter
    }

    /// When it began; nil if it is over.
    func since(at now: Instant) -> Instant? { last.flatMap { now - $0 < quiet ? start : nil } }
}
