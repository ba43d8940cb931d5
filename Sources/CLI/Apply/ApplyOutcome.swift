// What a run of `piko server apply` has done, or would do, for people and as JSON.

import PikoBase
import PikoDocuments
import PikoHelpers
import PikoJSON

struct ApplyOutcome {
    var isDryRun = false
    var settings = ApplyAnswer()
    /// The keys of the files that nodes don't share.
    var local: [String] = []
    var writes: [OwnerWrite] = []
    var suspended: [OwnerKey] = []
    var unresumed: [OwnerKey] = []
    var lacking: [(collection: String, names: [String])] = []
    /// Everything that the run has written to.
    var done: [String] = []
    var warnings: [String] = []
    var unreachable: Set<String> = []
    /// Whole lines.
    var failures: [String] = []

    private static let namesShownMax = 20

    var omitted: [String] { (settings.omitted ?? []) + writes.flatMap(\.omitted) }
    var isAppliedEverywhere: Bool { settings.failure == nil && settings.nodes.allMembers.allSatisfy { $0.value == .string("") } }

    private var isChanged: Bool { !settings.changed.isEmpty || !writes.isEmpty || !suspended.isEmpty || !done.isEmpty }
    private var changes: [SettingChange] { (settings.changes ?? []) + writes.map(\.change) }
    private var unguarded: [String] { settings.unguarded + writes.flatMap(\.unguarded) }
    private var unchecked: [String] { writes.compactMap { write in write.doubt.map { "\(write.key.text): \($0)" } } }

    private var report: AccessReport? {
        let others = writes.compactMap(\.report)
        guard var all = settings.report ?? others.first.map({ _ in AccessReport() }) else { return nil }
        for report in others {
            all.changes += report.changes
            all.stillOpen += report.stillOpen
            all.stillOpenCount += report.stillOpenCount
            all.notes += report.notes
            all.unchecked += report.unchecked
            all.unreachable += report.unreachable.filter { !all.unreachable.contains($0) }
        }
        return all
    }

    /// The diff, and whom it affects.
    var effects: [String] {
        var lines = Self.line("Changes", settings.changed) + changes.flatMap(Self.lines)
        lines += suspended.map { "Suspends \($0.phrase)." }
        lines += unchecked.map { "Not checked yet, because an earlier step may cure it: \($0)" }
        lines += Self.line("These endpoints lose a guard", unguarded)
        lines += Self.line("Not applied, because each machine has its own", local + settings.skipped)
        lines += (settings.dropped ?? []).map { "Removes the \($0)." }
        if let report, !report.isEmpty { lines += report.lines }
        return lines
    }

    /// Returns the exit status.
    func print(asJSON: Bool, hosts: HostNames) -> Int32 {
        let isPrinted = Output.print(asJSON ? json : lines(hosts).map { VisibleText.escaping($0) + "\n" }.joined())
        for warning in allWarnings { Output.complain("warning: \(VisibleText.escaping(warning))\n") }
        for failure in failures { Output.complain(failure + "\n") }
        if !failures.isEmpty, !done.isEmpty, done != ["the settings"] {
            var seen: Set<String> = []
            let parts = Self.shortened(done.filter { seen.insert($0).inserted })
            Output.complain("piko: the run has written \(VisibleText.escaping(parts)); run it again to finish\n")
        }
        return isPrinted && failures.isEmpty && isAppliedEverywhere ? 0 : 1
    }

    private var allWarnings: [String] {
        settings.warnings + warnings + unresumed.map { "\($0.phrase) stays suspended; to lift that, run piko \($0.kind) resume \($0.name)" }
    }

    private func lines(_ hosts: HostNames) -> [String] {
        var lines = settings.nodes.allMembers.map { node in
            "\(node.name): \(node.value == .string("") ? "applied" : node.value.string ?? "")" + hosts.suffix(node.name)
        }
        lines += unreachable.union(settings.unreachable).sorted().map {
            "\($0): unreachable; it gets the settings when it returns" + hosts.suffix($0)
        }
        lines += effects
        let newUsers = writes.filter { $0.key.kind == .users && $0.former == nil }
        if !isDryRun, let user = newUsers.first { lines.append("A new user has no invite yet; run piko users invite \(user.key.name)") }
        for (collection, names) in lacking where !names.isEmpty {
            lines.append("Not in the files, and kept without --prune \(collection): \(Self.shortened(names))")
        }
        if isDryRun { return lines + ["This was a dry run; nothing has changed."] }
        return lines + (isChanged || !failures.isEmpty ? [] : ["There was nothing to change."])
    }

    /// The server calls its list of keys "changed".
    private var json: String {
        var answer = settings
        answer.changes = changes
        answer.skipped = local + settings.skipped
        answer.unreachable = unreachable.union(settings.unreachable).sorted()
        answer.unguarded = unguarded
        answer.omitted = omitted.isEmpty ? nil : omitted
        answer.warnings = allWarnings
        answer.report = report
        answer.failure = settings.failure ?? failures.first
        let fields = answer.json.updating(fields: [
            "keys": JSONValue(strings: settings.changed), "suspended": JSONValue(strings: suspended.map(\.text)),
            "unchecked": JSONValue(strings: unchecked), "lacking": .object(lacking.map { JSONMember($0, JSONValue(strings: $1)) }),
        ])
        return ChangeOutput.json(changed: isChanged, fields)
    }

    private static func line(_ heading: String, _ items: [String]) -> [String] {
        items.isEmpty ? [] : ["\(heading): \(items.joined(separator: ", "))"]
    }

    private static func lines(of change: SettingChange) -> [String] {
        let values = change.old.map { "  - " + $0 } + change.new.map { "  + " + $0 }
        if change.isNew == true { return ["\(change.key) (new)"] + values }
        return [change.key] + (values.isEmpty ? ["  Only an order, a spelling or a hidden value changes."] : values)
    }

    private static func shortened(_ names: [String]) -> String {
        let rest = names.count - namesShownMax
        return names.prefix(namesShownMax).joined(separator: ", ") + (rest > 0 ? " and \(rest) more" : "")
    }
}
