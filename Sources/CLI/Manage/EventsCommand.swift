// `piko events`: what has happened in the cluster.

import PikoConfig
import PikoDocuments
import PikoHelperJobs
import PikoHelpers
import PikoJSON
import PikoText
import PikoWire

enum EventsCommand {
    private static let columns = ["time", "subject", "event", "detail"]
    private static let listing = Listing(
        [ListingField("time", "Time (UTC)", kind: .exactTime), "subject", "event"], remark: ListingField("detail", kind: .sentenceWithJSON))
    private static let visitListing = Listing([
        ListingField("start", "Start (UTC)", kind: .exactTime), "subject", "visitor", "state", ListingField("seconds", "Length"), "address",
    ])

    static let events = ManageCommand.spec(
        "events", "Show outages, problems, changes and visits.",
        """
        Lists up to 30 days of events from all nodes, the latest last. Times are in UTC. With --visits or --open, SUBJECT may also be \
        a login's address or a token's holder. A list of visits has each one that overlaps the period.
        """,
        arguments: [
            ArgumentSpec(name: "SUBJECT", help: "A tenant, user, fleet, device, endpoint or node. By default, all.", isOptional: true)
        ],
        flags: [
            FlagSpec(name: "visits", placeholder: "BOOL", isTruth: true, help: "Show who was connected instead."),
            FlagSpec(name: "open", placeholder: "BOOL", isTruth: true, help: "Show who is connected now instead."),
            FlagSpec(name: "since", placeholder: "TIME", help: "The period's start: a date, a time, or how long ago, such as 3h."),
            FlagSpec(name: "until", placeholder: "TIME", help: "The period's end, written likewise. A date means the start of that day."),
            FlagSpec(
                name: "limit", placeholder: "NUMBER",
                help: "Show only the latest rows. By default \(HistoryReader.usualLimit), but all for CSV and with --since."),
            FlagSpec(name: "test", placeholder: "BOOL", isTruth: true, help: "Send a test message to events.url instead."),
        ],
        ExampleSpec("piko events acme --since 3h", "See what has happened to a customer:"),
        ExampleSpec("piko events acme/web", "Or to one of its endpoints:"),
        ExampleSpec("piko events --visits acme --since 24h", "See who has been on a customer's devices:"),
        ExampleSpec("piko events --visits acme --since 2026-11-01 --until 2026-11-08 -o csv", "Export a week for an auditor:"),
        ExampleSpec("piko events --open", "See who is connected now:"),
        ExampleSpec("piko events --test", "Try the webhook:"))

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let isTest: Bool = try command.value("test") ?? false
        let isOpen: Bool = try command.value("open") ?? false
        let wantsVisits: Bool = try command.value("visits") ?? false
        if isTest, wantsVisits || isOpen { throw CommandFailure("piko: --test can't be combined with --visits or --open") }
        if isTest { return command.print(try command.client.call(.post, "events/test"), saying: "The webhook has accepted the message.") }

        return wantsVisits || isOpen ? try listVisits(command, isOpen: isOpen) : try listEvents(command)
    }

    private static func listEvents(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        var reader = try HistoryReader(command, of: "events")
        let isTable = command.format == .table
        let limit = reader.limit ?? .max
        var spool = RowSpool()
        var oldest: DateTime?
        try reader.read { item in
            guard spool.count < limit else { return false }
            let time = VisitRows.time(of: item)
            spool.add(isTable ? EventTable.aliased(item) : item, at: time)
            oldest = DateTime(UnixTime(seconds: time / 1_000))
            return true
        }
        try reader.introduce()
        var period = reader.period
        if reader.isCut, let oldest { period = oldest..<max(oldest, period.upperBound) }
        let table = EventTable(page: EventPage(reader.page), period: period, oldest: oldest)
        for row in isTable ? table.rows : [] { spool.add(row.json, at: row.time) }
        let status = spool.print(with: command, columns: columns, listing: listing, ifEmpty: table.textWithoutRows)
        reader.conclude()
        return status
    }

    private static func listVisits(_ command: ManageCommand, isOpen: Bool) throws(CommandFailure) -> Int32 {
        var reader = try HistoryReader(command, of: "visits")
        let format = command.format
        let limit = reader.limit ?? .max
        let hasStates = format == .table || format == .csv
        var spool = RowSpool()
        var rows = VisitRows(until: reader.until?.time.milliseconds)
        func add(_ row: VisitRows.Row) { spool.add(format == .table ? EventTable.aliased(row.json) : row.json, at: row.start) }
        func take(_ item: JSONValue) -> Bool {
            guard spool.count + rows.waitingCount < limit || rows.awaits(item) else { return false }
            if hasStates { rows.take(item).forEach(add) } else { add((VisitRows.time(of: item), item)) }
            return true
        }

        // A visit that ends while the pages are read gets its end line on a page that has passed. So these come first.
        var unended: [String: JSONValue] = [:]
        // Without a state beside it, a refusal would look like access.
        var query = isOpen ? [("open", "true")] : hasStates ? [("refused", "true")] : []
        if !isOpen {
            do throws(CommandFailure) {
                try reader.read(query + [("open", "true"), ("idle", "true")]) { item in
                    unended[item.text("id")] = item
                    return unended.count < limit
                }
            } catch {
                // A server that lacks the parameter records no refusals. After any other failure, the next request tells why.
                if error.message.contains("is unknown; the parameters are") { query = [] }
            }
        }
        try reader.read(query) { item in
            let earlier = unended.removeValue(forKey: item.text("id"))
            return take(item["open_seconds"] == nil ? earlier ?? item : item)
        }
        if !reader.isCut { for (_, item) in unended.sorted(by: { $0.key > $1.key }) { _ = take(item) } }
        rows.finish().forEach(add)

        try reader.introduce()
        let hint = (isOpen ? "Nobody is connected." : "No visits.") + " Anonymous visitors are not recorded."
        let status = spool.print(with: command, columns: VisitRows.columns, listing: visitListing, ifEmpty: hint)
        reader.conclude()
        return status
    }
}
