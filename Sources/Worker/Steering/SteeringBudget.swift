// Bounds the TLS handshakes that one worker sends to a sibling, so that a flood on one name stays spread over all workers. Pure.

import PikoBase

/// One worker's allowance for each of its siblings.
struct SteeringBudget {
    /// What all siblings together may send to one worker: about a tenth of its time.
    static let perSecond = 200
    /// A browser opens six connections at once.
    static let burst = 8

    private let rate: Int
    /// When each allowance is whole again.
    private var whole: [UInt32: Instant] = [:]

    init(perSecond: Int = Self.perSecond) { rate = perSecond }

    mutating func take(for sibling: UInt32, workers: Int, now: Instant) -> Bool {
        if whole.count > 2 * workers { whole = whole.filter { $0.value > now } }
        let interval = Duration.nanoseconds(1_000_000_000 / rate * max(workers - 1, 1))
        let next = max(whole[sibling] ?? now, now) + interval
        guard next - now <= interval * Self.burst else { return false }
        whole[sibling] = next
        return true
    }
}
