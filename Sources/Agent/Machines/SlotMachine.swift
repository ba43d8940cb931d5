// Decides when to close idle connections to a service, so that the service can accept new ones. Pure.
//
// Servers such as Apache's prefork and waitress accept only so many connections. The rest wait in the listen queue, even while all
// accepted ones are idle. To the agent, that wait looks like a slow response. Closing a connection for every slow response would end
// all reuse, so two signs tell them apart: how long the other answers take, and whether a later connection was answered first.

internal import PikoBase
internal import PikoTransport

/// The new connections to one service that have no answer yet.
struct SlotMachine {
    /// Numbers the connections in the order in which they began to wait.
    typealias Ticket = Int

    enum Decision {
        case keep
        case close
        /// A close is due, but must wait for the rate limit.
        case limited
    }

    /// A connection is overdue after this time, plus 1.5 times `usualAnswerTime`.
    private static let timeoutMin = Duration.milliseconds(100)
    private static let answerTimesMax = 5
    /// Both signs can mislead. So a connection also becomes overdue after this time, if another has been idle for `spareAfter`.
    private static let timeoutMax = Duration.milliseconds(2_500)
    private static let spareAfter = Duration.milliseconds(500)
    /// This permits 5,000 closes in any minute.
    static let burstMax = 2_000

    private var waitingSince: [Ticket: Instant] = [:]
    private var nextTicket: Ticket = 0
    /// Tickets from this one on have been neither overdue nor overtaken.
    private var firstFresh: Ticket = 0
    /// Tickets from this one on have not been judged by `timeoutMax`.
    private var firstUnexpired: Ticket = 0
    private var overdue: Set<Ticket> = []
    /// The first ticket that was issued after the latest one became overdue.
    private var firstAfterOverdue: Ticket = 0
    private var closesDue = 0
    /// The close for each overdue connection may be repeated once.
    private var repeatsLeft = 0
    private var closedAt: Instant?
    /// Whether a waiting connection was answered soon after the latest close. Closes then go on, in whatever order the service accepts.
    private var hasCloseHelped = false
    private var answerTimes: [Duration] = []
    private var closes = CloseBudget(burstMax: burstMax)

    var isWaiting: Bool { !waitingSince.isEmpty }

    /// Whether a close is due, or time alone can make it so.
    var mayClose: Bool { closesDue > 0 || hasCloseHelped || firstUnexpired < nextTicket }

    /// The median, or the latest if that is longer. A burst's quick answers come first, so the median alone lags behind.
    private var usualAnswerTime: Duration? {
        guard let latest = answerTimes.last else { return nil }
        return max(latest, answerTimes.sorted()[answerTimes.count / 2])
    }

    mutating func begin(now: Instant) -> Ticket {
        // An earlier burst's times include its wait in the listen queue.
        if firstFresh == nextTicket, overdue.isEmpty { answerTimes.removeAll(keepingCapacity: true) }
        let ticket = nextTicket
        nextTicket += 1
        waitingSince[ticket] = now
        return ticket
    }

    /// Notes an answer on any connection, new or reused.
    mutating func noteAnswer(after time: Duration) {
        if answerTimes.count == Self.answerTimesMax { answerTimes.removeFirst() }
        answerTimes.append(time)
    }

    /// Whether an answer on this connection follows soon on a close that it has waited for.
    func wasLetIn(_ ticket: Ticket, now: Instant) -> Bool {
        guard let closedAt, let since = waitingSince[ticket] else { return false }
        return since < closedAt && now - closedAt < Self.timeoutMax
    }

    /// The service has accepted this connection, and so probably all earlier ones.
    mutating func accept(_ ticket: Ticket, now: Instant) {
        if wasLetIn(ticket, now: now) { hasCloseHelped = true }
        firstFresh = max(firstFresh, ticket)
        if ticket >= firstAfterOverdue { overdue.removeAll() }
        // A port forwarder may reorder a burst, so this connection may have taken a slot that was freed for another.
        if !overdue.contains(ticket), repeatsLeft > 0 {
            repeatsLeft -= 1
            closesDue += 1
        }
        end(ticket)
    }

    /// The connection no longer waits, for whatever reason.
    mutating func end(_ ticket: Ticket) {
        waitingSince[ticket] = nil
        if !isWaiting { hasCloseHelped = false }
        overdue.remove(ticket)
        closesDue = min(closesDue, overdue.count)
        repeatsLeft = min(repeatsLeft, overdue.count)
        firstFresh = firstWaiting(from: firstFresh)
        firstUnexpired = firstWaiting(from: firstUnexpired)
    }

    /// What to do with the oldest idle connection. No answer can take less than `fastest`.
    mutating func decide(idleSince: Instant, fastest: Duration = .zero, now: Instant) -> Decision {
        let usual = usualAnswerTime ?? fastest
        firstFresh = markOverdue(from: firstFresh, after: Self.timeoutMin + usual * 3 / 2, now: now)
        if now - idleSince >= Self.spareAfter {
            firstUnexpired = markOverdue(from: firstUnexpired, after: Self.timeoutMax, now: now)
            firstFresh = max(firstFresh, firstUnexpired)
            if hasCloseHelped, let oldest = waitingSince.keys.min(), oldest < firstUnexpired { closesDue = max(closesDue, 1) }
            hasCloseHelped = false
        }
        guard closesDue > 0 else { return .keep }
        guard closes.take(now: now) else { return .limited }
        closesDue -= 1
        closedAt = now
        return .close
    }

    /// Returns the first ticket that has not waited so long.
    private mutating func markOverdue(from first: Ticket, after timeout: Duration, now: Instant) -> Ticket {
        var ticket = first
        while let since = waitingSince[ticket], now - since >= timeout {
            overdue.insert(ticket)
            repeatsLeft += 1
            closesDue = min(closesDue + 1, overdue.count)
            firstAfterOverdue = nextTicket
            ticket = firstWaiting(from: ticket + 1)
        }
        return ticket
    }

    private func firstWaiting(from first: Ticket) -> Ticket {
        (first..<nextTicket).first { waitingSince[$0] != nil } ?? nextTicket
    }
}
