// Keeps older versions away from stored settings and records that they would get wrong.

import PikoBase
import PikoJSON
import PikoTelemetry

/// Something stored that needs a capability.
struct CapabilityUse {
    let capability: Capability
    /// What an older version does with it. Follows "the other version".
    let fault: String
    /// What makes a rollback possible.
    var cure = "remove that key"
}

/// Names an older node that comes later, and refuses a rollback.
final class CapabilityWatch: NodeFeature {
    private let records: RecordStore
    private let uses: () -> [CapabilityUse]
    private var since: UInt64?

    init(records: RecordStore, uses: @escaping () -> [CapabilityUse]) {
        self.records = records
        self.uses = uses
    }

    var problems: [Problem] {
        let older = records.roster.others.map(\.member).filter { !Capability.allCases.allSatisfy($0.supports) }
        let uses = older.isEmpty ? [] : uses()
        let start = since ?? StateFolder.now
        let problems: [Problem] = older.compactMap { member in
            let faults = uses.filter { !member.supports($0.capability) }.map(\.fault)
            if faults.isEmpty { return nil }
            let text = "its version \(faults.joined(separator: ", and ")); upgrade it"
            return Problem(.oldNode, .warning, of: .node(member.id), since: start, text)
        }
        since = problems.isEmpty ? nil : start
        return problems
    }

    func objection(toProgram report: JSONValue) -> String? {
        let program = TrialReport(json: report)
        guard let use = uses().first(where: { !program.supports($0.capability) }) else { return nil }
        return "the other version \(use.fault); \(use.cure) first, and keep this version installed until then (docs/upgrading.md)"
    }
}
