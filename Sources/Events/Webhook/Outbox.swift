// Gathers what is due into few messages. They wait in the table, so the next recorder goes on with them. Does no I/O.

import PikoDocuments
import PikoHelperJobs
import PikoTelemetry

/// Only the recorder uses it.
final class Outbox {
    /// The end of such a condition waits.
    var isFlapping: (Condition.Key) -> Bool = { _ in false }
    var isIgnored: (_ endpoint: String) -> Bool = { _ in false }
    var domain = ""
    private let conditions: ConditionTable
    private var lastComposed: [WebhookMessage.Kind: UnixTime] = [:]
    private var dueSince: [WebhookMessage.Kind: UnixTime] = [:]
    private(set) var dropped: UInt64 = 0

    /// How long a message is retried.
    static let ageMax = Duration.days(1)
    static let waitingMax = 100
    /// The least time between two messages of a kind.
    private static let gap = Duration.seconds(30)

    init(_ conditions: ConditionTable) { self.conditions = conditions }

    /// The oldest first.
    var waiting: [(key: Condition.Key, value: Condition)] {
        conditions.all(.message).filter(\.value.isOpen).sorted { $0.value.since < $1.value.since }
    }

    func finish(_ key: Condition.Key, at now: UnixTime) {
        conditions.update(key, at: now) { message in
            message.isOpen = false
            message.text = ""
        }
    }

    /// `isWanted`: whether this node has to send a message about the subject.
    func review(at now: UnixTime, isWanted: (_ subject: String) -> Bool) {
        var started: [Condition.Key] = []
        var ended: [Condition.Key] = []
        // In the order in which a message lists them.
        for topic in [Condition.Topic.problem, .outage, .failing] {
            for (key, condition) in conditions.all(topic) where condition.alert != .quiet {
                if !condition.isOpen {
                    if !isFlapping(key) { ended.append(key) }
                } else if condition.alert == .due, topic != .problem, isIgnored(key.subject) {
                    // It became due before the setting changed.
                    conditions.update(key, at: now) { $0.alert = .quiet }
                } else if condition.alert == .due {
                    started.append(key)
                }
            }
        }
        compose(.started, of: started, at: now, isWanted: isWanted)
        compose(.ended, of: ended, at: now + .milliseconds(1), isWanted: isWanted)
        for message in waiting where now - message.value.since > Self.ageMax {
            finish(message.key, at: now)
            dropped += 1
        }
    }

    /// Without a webhook, nothing piles up for a later one but the trouble that still goes on.
    func discard(at now: UnixTime) {
        for message in waiting { finish(message.key, at: now) }
        let ended = conditions.tables.values.flatMap { $0.filter { !$0.value.isOpen && $0.value.alert != .quiet }.keys }
        for key in ended { conditions.update(key, at: now) { $0.alert = .quiet } }
    }

    private var concernsLostNode: Bool {
        conditions.all(.problem).contains {
            $0.key.variant == Problem.Kind.nodeLost.rawValue && ($0.value.isOpen || $0.value.alert != .quiet)
        }
    }

    private func compose(_ kind: WebhookMessage.Kind, of keys: [Condition.Key], at now: UnixTime, isWanted: (String) -> Bool) {
        dueSince[kind] = keys.isEmpty ? nil : dueSince[kind] ?? now
        // A node and its endpoints go and return some seconds apart, but belong into one message.
        if let due = dueSince[kind], now - due < .seconds(kind == .started ? 12 : 27), concernsLostNode { return }
        // What is due stays due, and shares a later message.
        guard !keys.isEmpty, waiting.count < Self.waitingMax else { return }
        if let last = lastComposed[kind], (Duration.zero..<Self.gap).contains(now - last) { return }
        var counts: [EventDocument.Kind: Int] = [:]
        var kinds: [Condition.Topic: EventDocument.Kind] = [:]
        var examples = Examples()
        // If two nodes ever compose the same message, it has the same ID.
        var digest: UInt64 = 0
        for key in keys {
            guard let condition = conditions[key] else { continue }
            conditions.update(key, at: now) { $0.alert = kind == .started ? .sent : .quiet }
            guard isWanted(key.subject) else { continue }
            let word = kinds[key.topic] ?? condition.event(key).kind
            kinds[key.topic] = word
            counts[word, default: 0] += 1
            digest &+= key.digest &* (UInt64(clamping: condition.since.milliseconds) << 1 | 1)
            examples.offer(key, condition)
        }
        if counts.isEmpty { return }
        lastComposed[kind] = now
        dueSince[kind] = nil
        let body = WebhookMessage.body(kind, events: examples.events, counts: counts, domain: domain, at: now)
        let key = Condition.Key(.message, "msg_" + String(digest, radix: 16))
        conditions.write(key, Condition(share: EventShare.nodes, text: body, since: now), at: now)
    }

    /// Prefers one event of each owner, so that a large fleet hides nobody.
    private struct Examples {
        private var shares: Set<String> = []
        private var firsts: [EventDocument] = []
        private var others: [EventDocument] = []

        var events: [EventDocument] { (firsts + others).prefix(WebhookMessage.listedMax).sorted { $0.id < $1.id } }

        mutating func offer(_ key: Condition.Key, _ condition: Condition) {
            guard firsts.count < WebhookMessage.listedMax else { return }
            if shares.insert(condition.share).inserted {
                firsts.append(condition.event(key))
            } else if others.count < WebhookMessage.listedMax {
                others.append(condition.event(key))
            }
        }
    }
}
