// Says when a user's reach ends. Every supervisor has its own timer, so an end needs no write and no other node.

import PikoBase
import PikoFeatureSeam
import PikoHelperJobs
import PikoReactor

/// One timer for all users.
final class ReachTimer {
    private let loop: Loop
    private let ended: ([UInt64]) -> Void
    /// Each user's next end.
    private var ends: [UInt64: UnixTime] = [:]
    /// Never later than the first of them.
    private var due: UnixTime?
    private lazy var timer: CallbackTimer = CallbackTimer(loop) { [unowned self] in fire() }

    /// The wall clock may be set while the timer runs.
    private static let waitMax = Duration.seconds(10)

    init(_ loop: Loop, ended: @escaping (_ users: [UInt64]) -> Void) {
        self.loop = loop
        self.ended = ended
    }

    /// `end`: in seconds since 1970.
    func set(_ end: UInt64?, of user: UInt64) {
        ends[user] = end.map { UnixTime(seconds: Int64(clamping: $0)) }
        guard let time = ends[user], time < due ?? time + Self.waitMax else { return }
        due = time
        schedule()
    }

    func cancel() { timer.cancel() }

    private func schedule() {
        if let due { timer.schedule(after: min(max(due - UnixTime.now, .zero), Self.waitMax)) }
    }

    private func fire() {
        let now = UnixTime.now
        guard let due, due <= now else { return schedule() }
        let users = ends.filter { $0.value <= now }.map(\.key)
        for user in users { ends[user] = nil }
        self.due = ends.values.min()
        schedule()
        ended(users)
    }
}
