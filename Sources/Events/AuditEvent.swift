// The event for a line of the audit log. Pure.

import PikoBase
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs

extension EventDocument {
    init(_ entry: AuditEntry, by caller: Caller, node: String, at time: UnixTime, number: UInt64) {
        self.init(at: time, number: number)
        kind = .changed
        cause = entry.action
        subject = Self.shortened([entry.subject, entry.tenant, entry.object].first { !$0.isEmpty } ?? node, to: 256)
        var author = caller.author ?? ""
        if let maker = caller.keyMaker { author += " (made by \(maker))" }
        if !caller.address.isEmpty { author += " from \(caller.address)" }
        if entry.fields.count == 1, let suspends = entry.suspends {
            detail = "\(suspends ? "suspended" : "resumed") by \(author)"
        } else {
            detail = "\(entry.action) by \(author)" + (["", "{}"].contains(entry.detail) ? "" : ": \(entry.detail)")
        }
        detail = Self.shortened(detail, to: 2_000)
    }

    private static func shortened(_ text: String, to count: Int) -> String {
        let scalars = VisibleText.escaping(text).unicodeScalars
        return String(scalars.prefix(count)) + (scalars.count > count ? "…" : "")
    }
}
