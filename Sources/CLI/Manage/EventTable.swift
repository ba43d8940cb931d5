// The table of `piko events`: the events, the times that nobody watched, and the start of the history. Pure.

import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoTelemetry

struct EventTable {
    let page: EventPage
    /// How far the question looks back.
    let since: DateTime

    /// The oldest first. Empty if nothing has happened.
    var rows: [JSONValue] {
        let gaps = page.unwatched.filter { $0.end > firstShown }.map { gap in
            let length = Diagnosis.span(UInt64(clamping: gap.end.time.seconds - gap.start.time.seconds))
            return Self.row(gap.start, "unwatched", "the gateway was down or cut off for up to \(length), until \(gap.end.text)")
        }
        var rows = page.items.reversed().map { Self.aliased($0.json) } + gaps
        if !rows.isEmpty, let historyStart { rows.insert(Self.row(historyStart, "start", "the history starts here"), at: 0) }
        return rows.sorted { $0.text("time") < $1.text("time") }
    }

    var textWithoutRows: String { historyStart.map { "No events since \($0.text), where the history starts." } ?? "No events." }

    private var firstShown: DateTime {
        guard page.next != nil, let oldest = page.items.last else { return since }
        return oldest.time
    }

    /// Nil if it is before the time that the table covers.
    private var historyStart: DateTime? {
        guard let watched = page.watched.first?.start else { return nil }
        let start = min(watched, page.items.last?.time ?? watched)
        return start > firstShown ? start : nil
    }

    /// A table shows a device by its alias.
    static func aliased(_ row: JSONValue) -> JSONValue { row["alias"].map { row.updating(fields: ["subject": $0]) } ?? row }

    private static func row(_ time: DateTime, _ word: String, _ detail: String) -> JSONValue {
        JSONValue(fields: ["time": time.json, "subject": "-".json, "event": word.json, "detail": detail.json])
    }
}
