// What the table of `piko events` shows beside the events: the times that nobody watched, and the start of the history. Pure.

import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoTelemetry

struct EventTable {
    /// The last page, whose items are not used.
    let page: EventPage
    /// The time that the table covers.
    let period: Range<DateTime>
    /// The time of the oldest event in the table. Nil if it has none.
    let oldest: DateTime?

    /// Each with its place among the events, in milliseconds since 1970. Empty if nothing has happened.
    var rows: [(time: Int64, json: JSONValue)] {
        let gaps = page.unwatched.filter { $0.end > period.lowerBound && $0.start < period.upperBound }.map { gap in
            let length = Diagnosis.span(UInt64(clamping: gap.end.time.seconds - gap.start.time.seconds))
            let text = "the gateway was down or cut off for up to \(length), until \(gap.end.text)"
            return (time: gap.start.time.milliseconds + 999, json: Self.row(gap.start, "unwatched", text))
        }
        guard oldest != nil || !gaps.isEmpty, let historyStart else { return gaps }
        return gaps + [(historyStart.time.milliseconds - 1, Self.row(historyStart, "start", "the history starts here"))]
    }

    var textWithoutRows: String { historyStart.map { "No events since \($0.text), where the history starts." } ?? "No events." }

    /// Nil if it is outside the time that the table covers.
    private var historyStart: DateTime? {
        guard let watched = page.watched.first?.start else { return nil }
        let start = min(watched, oldest ?? watched)
        return start > period.lowerBound && start < period.upperBound ? start : nil
    }

    /// Aliases change, and an agent may give its endpoint any name, so an alias never stands alone.
    static func aliased(_ row: JSONValue) -> JSONValue {
        guard let alias = row["alias"]?.string else { return row }
        return row.updating(fields: ["subject": .string("\(row.text("subject")) (\(alias))")])
    }

    private static func row(_ time: DateTime, _ word: String, _ detail: String) -> JSONValue {
        JSONValue(fields: ["time": time.json, "subject": "-".json, "event": word.json, "detail": detail.json])
    }
}
