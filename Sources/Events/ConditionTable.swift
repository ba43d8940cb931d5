// A node's copy of all conditions. Copies merge in any order. Does no I/O.

import PikoDocuments
import PikoHelperJobs
import PikoTelemetry

/// Also collects what this node has changed, for the store and the other nodes.
final class ConditionTable {
    typealias Table = [Condition.Key: Condition]

    private(set) var tables: [Condition.Topic: Table] = [:]
    /// Grows with every change, except for those of a count alone. They are too frequent to be saved at once.
    private(set) var version = 0
    private(set) var dropped: UInt64 = 0
    var unshared: ArraySlice<Condition.Key> = []
    /// Lines of `EventLines`.
    var newEvents: [[UInt8]] = []
    private let countMax: Int
    private var cutShares: Set<String> = []

    init(countMax: Int = 22_000) { self.countMax = countMax }

    var count: Int { tables.values.reduce(0) { $0 + $1.count } }

    func isCrowded(for share: @autoclosure () -> String) -> Bool { count >= countMax * 8 / 10 && cutShares.contains(share()) }

    subscript(key: Condition.Key) -> Condition? { tables[key.topic]?[key] }

    func all(_ topic: Condition.Topic) -> Table { tables[topic] ?? [:] }

    func openKeys(_ topic: Condition.Topic) -> [Condition.Key] { all(topic).compactMap { $0.value.isOpen ? $0.key : nil } }

    func isOpen(_ topic: Condition.Topic, _ subject: String) -> Bool { self[Condition.Key(topic, subject)]?.isOpen == true }

    func merge(_ key: Condition.Key, _ condition: Condition) {
        var known = self[key]
        if let revised = known?.revised, revised >= condition.revised { return }
        tables[key.topic, default: [:]][key] = condition
        known?.revised = condition.revised
        known?.failedRequests = condition.failedRequests
        if known != condition { version += 1 }
        if count > countMax { makeRoom(at: condition.revised) }
    }

    // MARK: Changes by this node

    func write(_ key: Condition.Key, _ condition: Condition, at now: UnixTime) {
        var condition = condition
        condition.revised = max(now, (self[key]?.revised ?? UnixTime.zero) + .milliseconds(1))
        merge(key, condition)
        unshared.append(key)
    }

    func update(_ key: Condition.Key, at now: UnixTime, _ change: (inout Condition) -> Void) {
        guard var condition = self[key] else { return }
        change(&condition)
        if condition != self[key] { write(key, condition, at: now) }
    }

    /// Starts a new state, and makes its event.
    func begin(_ key: Condition.Key, _ state: Condition, at now: UnixTime) {
        var state = state
        if let before = self[key] {
            state.since = max(state.since, before.since + .milliseconds(1))
            state.seconds = UInt64(clamping: state.since.seconds - before.since.seconds)
            // The receiver may not have heard of the previous end yet. For it, the trouble then goes on.
            state.alert = before.alert
        }
        write(key, state, at: now)
        newEvents.append(EventLines.line(state.event(key), share: state.share))
    }

    /// Gives an open condition another cause, and makes an event of that. The condition keeps its start.
    func correct(_ key: Condition.Key, cause: String, text: String, at now: UnixTime) {
        guard var state = self[key], state.isOpen else { return }
        state.cause = cause
        state.text = text
        write(key, state, at: now)
        let news = Condition(share: state.share, cause: cause, text: text, since: now)
        newEvents.append(EventLines.line(news.event(key), share: state.share))
    }

    func close(_ key: Condition.Key, since end: UnixTime, at now: UnixTime, note: String? = nil) {
        guard var state = self[key], state.isOpen else { return }
        let length = "after " + Diagnosis.span(UInt64(clamping: end.seconds - state.since.seconds))
        let failures = state.failedRequests > 0 ? Self.phrase(failed: state.failedRequests) : nil
        state.text = [length, failures, note].compactMap { $0 }.joined(separator: "; ")
        state.since = end
        state.isOpen = false
        begin(key, state, at: now)
    }

    /// The condition has lasted long enough for a message.
    func raise(_ key: Condition.Key, at now: UnixTime) {
        update(key, at: now) { if $0.alert == .quiet { $0.alert = .due } }
    }

    static func phrase(failed count: UInt64) -> String { count == 1 ? "1 request failed" : "\(count) requests failed" }

    // MARK: Bounds

    /// Closed conditions stay for a while, so that a node with an old copy can't open them again.
    func expire(at now: UnixTime) {
        for topic in Condition.Topic.allCases {
            let old = all(topic).filter { _, condition in
                switch topic {
                case .outage: condition.isOpen && now - condition.since > EventArchive.keptTime
                case .failing, .slow, .problem: !condition.isOpen && now - condition.since > EventArchive.keptTime
                case .token: now - condition.tokenEnd > .days(1)
                case .message: !condition.isOpen && now - condition.since > Outbox.ageMax
                }
            }
            for key in old.keys { tables[topic]?[key] = nil }
        }
    }

    /// Drops a tenth from the largest shares. What is long past goes first, and current trouble last. Among equals, the oldest goes.
    private func makeRoom(at now: UnixTime) {
        var sizes: [String: Int] = [:]
        for table in tables.values {
            for condition in table.values { sizes[condition.share, default: 0] += 1 }
        }
        var excess = EventShare.excess(of: sizes, room: countMax * 9 / 10)
        cutShares = Set(excess.keys)
        func worth(_ topic: Condition.Topic, _ condition: Condition) -> Int {
            switch topic {
            case .token: 1
            case .outage where !condition.isOpen: 2
            case .outage: now - condition.since > .days(1) ? 0 : 3
            default: condition.isOpen ? 3 : 0
            }
        }
        for level in 0...3 where excess.values.contains(where: { $0 > 0 }) {
            var candidates: [(key: Condition.Key, since: UnixTime, share: String)] = []
            for (topic, table) in tables {
                for (key, condition) in table where worth(topic, condition) == level && cutShares.contains(condition.share) {
                    candidates.append((key, condition.since, condition.share))
                }
            }
            // Evicting in the hash table's own order would crowd the rest into one end of it, and slow down every lookup.
            candidates.sort { $0.since == $1.since ? $0.key.subject < $1.key.subject : $0.since < $1.since }
            for (key, _, share) in candidates where excess[share, default: 0] > 0 {
                excess[share, default: 0] -= 1
                tables[key.topic]?[key] = nil
                dropped += 1
            }
        }
    }
}
