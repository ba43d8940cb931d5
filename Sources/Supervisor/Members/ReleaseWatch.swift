// Keeps earlier releases away from stored settings and records that they would get wrong.

internal import PikoBase
internal import PikoFeatureSeam
internal import PikoJSON
internal import PikoTelemetry

/// Names the members that must be upgraded, and refuses a rollback.
final class ReleaseWatch: NodeFeature {
    private let records: RecordStore
    private let obstacles: () -> [RollbackObstacle]
    private var since: UInt64?

    init(records: RecordStore, obstacles: @escaping () -> [RollbackObstacle]) {
        self.records = records
        self.obstacles = obstacles
    }

    var problems: [Problem] {
        let start = since ?? StateFolder.now
        var problems = records.roster.tooOld.map { Problem(.oldNode, .critical, of: .node($0.id), since: start, $0.upgradeAdvice) }
        let previous = records.roster.others.filter { $0.member.release == .previous }
        let faults = previous.isEmpty ? [] : obstacles().map(\.fault)
        if !faults.isEmpty {
            let text = "its version \(faults.joined(separator: ", and ")); upgrade it"
            problems += previous.map { Problem(.oldNode, .warning, of: .node($0.id), since: start, text) }
        }
        since = problems.isEmpty ? nil : start
        return problems
    }

    func objection(toProgram report: JSONValue) -> String? {
        guard TrialReport(json: report).release < .own else { return nil }
        return Self.text(of: obstacles()).map { "the other version \($0)" }
    }

    /// Names each of them with its cure. Nil without any.
    static func text(of obstacles: [RollbackObstacle]) -> String? {
        if obstacles.isEmpty { return nil }
        let all = obstacles.map { "\($0.fault); \($0.cure) first" }.joined(separator: ". It also ")
        return "\(all), and keep this version installed until then (docs/upgrading.md)"
    }
}
