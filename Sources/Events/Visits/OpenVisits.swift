// The visits at this node that have not ended. Turns workers' reports into lines for the store. Pure.

import PikoControl
import PikoDocuments
import PikoHelperJobs

/// A visit ends at its last use, once nobody has reported it for a minute.
struct OpenVisits {
    struct Times: Sendable {
        var first: UnixTime
        var last: UnixTime

        var seconds: UInt64 { UInt64(clamping: (last.milliseconds - first.milliseconds + 500) / 1_000) }
    }

    var node = ""
    /// The node's ID when it first saved its visits. It goes into the IDs of lines, which must stay the same after a restart.
    var firstNode = ""
    private(set) var visits: [VisitKey: Times] = [:]
    private(set) var mergedReports: UInt64 = 0
    private let countMax: Int
    private let personMax: Int
    private var groupCounts: [String: Int] = [:]
    /// By a hash with a secret seed, which takes less memory than the name.
    private var personCounts: [Int: Int] = [:]

    static let idleTime = Duration.seconds(60)
    /// Three missed reports.
    private static let presenceTime = Duration.seconds(15)
    /// Each group may have this many, however full the table is.
    private static let reservedPerGroup = 10

    init(countMax: Int = 200_000, personMax: Int = 1_000) {
        self.countMax = countMax
        self.personMax = personMax
    }

    /// Returns the line of a new visit. If the visitor's last one has not been ended yet, as after a crash, its end comes first.
    mutating func note(_ report: VisitReport, at now: UnixTime) -> [UInt8]? {
        func time(_ milliseconds: UInt64) -> UnixTime {
            UnixTime(nanoseconds: min(milliseconds, UInt64(clamping: now.milliseconds)) * 1_000_000)
        }
        let times = Times(first: time(report.first), last: time(report.last))
        let own = VisitKey(report)
        let ended = end(own, ifUnusedSince: times.first - Self.idleTime) ?? []
        if extend(own, to: times.last) { return nil }
        let key = keyWithinLimits(own)
        if key != own {
            mergedReports += 1
            if extend(key, to: times.last) { return ended.isEmpty ? nil : ended }
        }
        insert(key, times)
        return ended + key.line(.connected, at: times.first, node: node, firstNode: firstNode)
    }

    private mutating func extend(_ key: VisitKey, to last: UnixTime) -> Bool {
        guard let index = visits.index(forKey: key) else { return false }
        visits.values[index].last = max(visits.values[index].last, last)
        return true
    }

    /// A group may hold no more than the room that is left, so that no tenant fills the table.
    private func keyWithinLimits(_ key: VisitKey) -> VisitKey {
        let (group, person) = Self.accounts(of: key)
        if groupCounts[group, default: 0] >= max(countMax - visits.count, Self.reservedPerGroup) { return key.merging(withOthers: true) }
        return personCounts[person, default: 0] >= personMax ? key.merging(withOthers: false) : key
    }

    private static func accounts(of key: VisitKey) -> (group: String, person: Int) {
        let parts = EventShare.parts(of: key.share)
        return (parts.group, [parts.group, parts.person].hashValue)
    }

    mutating func insert(_ key: VisitKey, _ times: Times) {
        if visits.updateValue(times, forKey: key) == nil { count(key, by: 1) }
    }

    private mutating func count(_ key: VisitKey, by change: Int) {
        let (group, person) = Self.accounts(of: key)
        let inGroup = groupCounts[group, default: 0] + change
        let ofPerson = personCounts[person, default: 0] + change
        groupCounts[group] = inGroup > 0 ? inGroup : nil
        personCounts[person] = ofPerson > 0 ? ofPerson : nil
    }

    func keys(unusedSince time: UnixTime) -> [VisitKey] { visits.compactMap { $0.value.last <= time ? $0.key : nil } }

    /// Returns the visit's last line. Nil if it has been used after that time.
    mutating func end(_ key: VisitKey, ifUnusedSince time: UnixTime) -> [UInt8]? {
        guard let times = visits[key], times.last <= time else { return nil }
        visits[key] = nil
        count(key, by: -1)
        if visits.isEmpty {
            visits = [:]
            personCounts = [:]
        }
        return key.line(.disconnected, at: times.last, seconds: times.seconds, node: node, firstNode: firstNode)
    }

    /// Who is connected now, or all visits without an end line. Each line has the visit's length so far.
    func find(_ question: EventQuestion, at now: UnixTime) -> EventLines {
        var search = EventSearch(question)
        let filter = SubjectFilter(question)
        for (key, times) in visits where times.last.milliseconds >= question.usedSince {
            guard question.includesIdle || now - times.last < Self.presenceTime && !key.isRefused else { continue }
            let fields = key.fields
            guard filter.matches(share: fields.share, subject: fields.endpoint, in: EventLines(bytes: key.bytes)) else { continue }
            guard search.needs(times.first) else { continue }
            let line = key.line(.connected, at: times.first, seconds: times.seconds, node: node, firstNode: firstNode)
            search.scan(EventLines(bytes: line))
        }
        return search.result
    }
}
