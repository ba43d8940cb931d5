// `piko events`: what has happened in the cluster.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelperJobs
import PikoHelpers
import PikoJSON
import PikoReactor
import PikoText
import PikoWire

enum EventsCommand {
    private static let usualLimit = 200
    private static let pageSize = 500
    private static let columns = ["time", "subject", "event", "detail"]
    private static let listing = Listing(
        [ListingField("time", "Time (UTC)", kind: .exactTime), "subject", "event"], remark: ListingField("detail", kind: .sentenceWithJSON))

    static let events = ManageCommand.spec(
        "events", "Show outages, problems, changes and visits.",
        """
        Lists up to 30 days of events from all nodes, the latest last. Times are in UTC. With --visits or --open, SUBJECT may also be \
        a login's address or a token's holder.
        """,
        arguments: [
            ArgumentSpec(name: "SUBJECT", help: "A tenant, user, fleet, device, endpoint or node. By default, all.", isOptional: true)
        ],
        flags: [
            FlagSpec(name: "visits", placeholder: "BOOL", isTruth: true, help: "Show who was connected instead."),
            FlagSpec(name: "open", placeholder: "BOOL", isTruth: true, help: "Show who is connected now instead."),
            FlagSpec(name: "since", placeholder: "DURATION", defaultText: "720h", help: "How far to look back."),
            FlagSpec(name: "limit", placeholder: "NUMBER", defaultText: "\(usualLimit)", help: "Show at most this many events."),
            FlagSpec(name: "test", placeholder: "BOOL", isTruth: true, help: "Send a test message to events.url instead."),
        ],
        ExampleSpec("piko events acme --since 3h", "See what has happened to a customer:"),
        ExampleSpec("piko events acme/web", "Or to one of its endpoints:"),
        ExampleSpec("piko events --visits acme --since 24h", "See who has been on a customer's devices:"),
        ExampleSpec("piko events --open", "See who is connected now:"),
        ExampleSpec("piko events --test", "Try the webhook:"))

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let isTest: Bool = try command.value("test") ?? false
        let isOpen: Bool = try command.value("open") ?? false
        let wantsVisits: Bool = try command.value("visits") ?? false
        if isTest, wantsVisits || isOpen { throw CommandFailure("piko: --test can't be combined with --visits or --open") }
        if isTest { return command.print(try command.client.call(.post, "events/test"), saying: "The webhook has accepted the message.") }

        let span: Duration = try command.value("since") ?? .days(30)
        guard span > .zero else { throw CommandFailure("piko: --since: must be positive, such as 3h") }
        let since = DateTime(UnixTime(nanoseconds: SystemClock.unixNanoseconds) - span)
        if wantsVisits || isOpen { return try listVisits(command, since: since, isOpen: isOpen) }

        let found = EventPage(try fetch(command, "events", [("since", since.text)]))
        let table = EventTable(page: found, since: since)
        let rows = command.format == .table ? table.rows : found.items.reversed().map { $0.json }
        let status = command.print(rows: rows, columns: columns, listing: listing, ifEmpty: table.textWithoutRows)
        if command.format == .table, found.items.isEmpty, isNameUnknown(command) {
            Output.complain("The whole history has no event with that name.\nA tenant's endpoint is written TENANT/ENDPOINT.\n")
        }
        warnOfGaps(command, next: found.next, missingNodes: found.missingNodes, of: "events")
        return status
    }

    private static func listVisits(_ command: ManageCommand, since: DateTime, isOpen: Bool) throws(CommandFailure) -> Int32 {
        var query: [(String, String)] = isOpen ? [("open", "true")] : []
        if command.text("since") != nil { query.append(("since", since.text)) }
        let found = VisitPage(try fetch(command, "visits", query))
        let rows = found.items.reversed().map { command.format == .table ? EventTable.aliased($0.json) : $0.json }
        let hint = (isOpen ? "Nobody is connected." : "No visits.") + " Only users, logins and tokens with a holder are recorded."
        let status = command.print(rows: rows, columns: columns, listing: listing, ifEmpty: hint)
        if rows.isEmpty, isNameUnknown(command), !hasVisits(command) {
            Output.complain("The whole history has nothing with that name.\nA tenant's endpoint is written TENANT/ENDPOINT.\n")
        }
        warnOfGaps(command, next: found.next, missingNodes: found.missingNodes, of: "visits")
        return status
    }

    private static func warnOfGaps(_ command: ManageCommand, next: String?, missingNodes: [String], of noun: String) {
        if next != nil { Output.complain("There are earlier \(noun). To see them, raise --limit.\n") }
        for node in Set(missingNodes).sorted().map(HostNames(command.client).label) {
            Output.complain("warning: node \(VisibleText.escaping(node)) gave no \(noun), so some may be missing\n")
        }
    }

    private static func hasVisits(_ command: ManageCommand) -> Bool {
        let query = PercentText.query([("subject", command.name), ("limit", "1")])
        return (try? command.client.call(.get, "visits?" + query))?.items("items").isEmpty != true
    }

    /// Looks beyond `--since`, to tell a mistyped name from a quiet customer.
    private static func isNameUnknown(_ command: ManageCommand) -> Bool {
        let query = PercentText.query([("subject", command.name), ("limit", "1")])
        guard !command.name.isEmpty, let answer = try? command.client.call(.get, "events?" + query) else { return false }
        let page = EventPage(answer)
        return page.items.isEmpty && page.current.isEmpty
    }

    /// The last page, with the items and the missing nodes of all pages.
    private static func fetch(_ command: ManageCommand, _ path: String, _ query: [(String, String)]) throws(CommandFailure) -> JSONValue {
        let limit: Int = try command.value("limit") ?? usualLimit
        guard limit > 0 else { throw CommandFailure("piko: --limit: must be at least 1") }
        var items: [JSONValue] = []
        var missingNodes: [JSONValue] = []
        var after = ""
        while true {
            let paging = [("subject", command.name), ("limit", "\(min(limit - items.count, pageSize))"), ("after", after)]
            let page = try command.client.call(.get, path + "?" + PercentText.query(query + paging))
            items += page.items("items")
            missingNodes += page.items("missing_nodes")
            after = page.items("items").isEmpty ? "" : page.text("next")
            if after.isEmpty || items.count >= limit {
                return page.updating(fields: ["items": .array(items), "missing_nodes": .array(missingNodes)])
            }
        }
    }
}
