// Keeps the tenants' totals over a restart, in `usage.json`.

import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry

/// Decides whether a file's totals are added to those in memory. Nothing may be counted twice.
final class UsageFile {
    private let memory: UsageMemory
    private let file: StateFile
    /// Marks the files that this process writes.
    private let writer = JSONValue.string(String(Random.number(), radix: 36))
    /// The totals of the last save.
    private var saved: [TenantUsage]?
    /// Whether the memory may include the totals of a file.
    private var hasStoredTotals: Bool

    /// `isInherited`: the program before an upgrade had a state folder.
    init(_ memory: UsageMemory, in folder: StateFolder, isInherited: Bool) {
        self.memory = memory
        hasStoredTotals = isInherited
        file = StateFile(.usage, in: folder)
        file.merge = { [unowned self] in merge($0) }
        file.contents = { [unowned self] in
            let totals = memory.totals
            return TenantUsage.file(totals).updating(totals.isEmpty ? [] : [JSONMember("writer", writer)]).documentBytes
        }
        file.refresh()
    }

    /// Saves the totals if they have changed.
    func update() {
        let totals = memory.totals
        guard totals != saved else { return }
        saved = totals
        file.save()
    }

    private func merge(_ bytes: [UInt8]) -> StateFile.Finding {
        guard let json = try? JSONValue.parse(bytes.span), let stored = TenantUsage.read(file: json) else {
            return .incomplete("usage totals can't be read; counting goes on without them")
        }
        if stored.isEmpty || json["writer"] == writer { return .merged }
        if !hasStoredTotals {
            hasStoredTotals = true
            memory.add(stored)
            return .merged
        }
        // Right after an upgrade, the file is an earlier state of the memory.
        let current = Dictionary(memory.totals.map { ($0.tenant, $0.values) }) { first, _ in first }
        let isEarlier = saved == nil && stored.allSatisfy { one in current[one.tenant].map { zip(one.values, $0).allSatisfy(<=) } ?? false }
        return isEarlier ? .merged : .incomplete("replacing the usage totals in the new state folder")
    }
}
