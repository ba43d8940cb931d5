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
    private static let listing = Listing(
        [ListingField("time", "Time (UTC)", kind: .exactTime), "subject", "event"], remark: ListingField("detail", kind: .sentenceWithJSON))

    static let events = ManageCommand.spec(
        "events", "Show outages, problems and changes.",
        "Lists up to 30 days of events from all nodes, the latest last. Times are in UTC.",
        arguments: [ArgumentSpec(name: "SUBJECT", help: "A tenant, user, fleet, endpoint or node. By default, all.", isOptional: true)],
        flags: [
            FlagSpec(name: "since", placeholder: "DURATION", defaultText: "720h", help: "How far to look back."),
            FlagSpec(name: "limit", placeholder: "NUMBER", defaultText: "\(usualLimit)", help: "Show at most this many events."),
            FlagSpec(name: "test", placeholder: "BOOL", isTruth: true, help: "Send a test message to events.url instead."),
        ],
        ExampleSpec("piko events acme --since 3h", "See what has happened to a customer:"),
        ExampleSpec("piko events acme/web", "Or to one of its endpoints:"),
        ExampleSpec("piko events --test", "Try the webhook:"))

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let isTest: Bool = try command.value("test") ?? false
        if isTest { return command.print(try command.client.call(.post, "events/test"), saying: "The webhook has accepted the message.") }

        let span: Duration = try command.value("since") ?? .days(30)
        guard span > .zero else { throw CommandFailure("piko: --since: must be positive, such as 3h") }
        let since = DateTime(UnixTime(nanoseconds: SystemClock.unixNanoseconds) - span)
        let found = try fetch(command, since: since)
        let table = EventTable(page: found, since: since)
        let rows = command.format == .table ? table.rows : found.items.reversed().map { $0.json }
        let columns = ["time", "subject", "event", "detail"]
        let status = command.print(rows: rows, columns: columns, listing: listing, ifEmpty: table.textWithoutRows)
        if command.format == .table, found.items.isEmpty, isNameUnknown(command) {
            Output.complain("The whole history has no event with that name.\nA tenant's endpoint is written TENANT/ENDPOINT.\n")
        }
        if found.next != nil { Output.complain("There are earlier events. To see them, raise --limit.\n") }
        for node in Set(found.missingNodes).sorted().map(HostNames(command.client).label) {
            Output.complain("warning: node \(VisibleText.escaping(node)) gave no events, so some may be missing\n")
        }
        return status
    }

    /// Looks beyond `--since`, to tell a mistyped name from a quiet customer.
    private static func isNameUnknown(_ command: ManageCommand) -> Bool {
        let query = PercentText.query([("subject", command.name), ("limit", "1")])
        guard !command.name.isEmpty, let answer = try? command.client.call(.get, "events?" + query) else { return false }
        let page = EventPage(answer)
        return page.items.isEmpty && page.current.isEmpty
    }

    private static func fetch(_ command: ManageCommand, since: DateTime) throws(CommandFailure) -> EventPage {
        let limit: Int = try command.value("limit") ?? usualLimit
        guard limit > 0 else { throw CommandFailure("piko: --limit: must be at least 1") }
        let query = [("subject", command.name), ("since", since.text)]
        var all = EventPage()
        repeat {
            let paging = [("limit", "\(min(limit - all.items.count, pageSize))"), ("after", all.next ?? "")]
            let page = EventPage(try command.client.call(.get, "events?" + PercentText.query(query + paging)))
            all.items += page.items
            all.missingNodes += page.missingNodes
            all.current = page.current
            all.watched = page.watched
            all.unwatched = page.unwatched
            all.next = page.items.isEmpty ? nil : page.next
        } while all.next != nil && all.items.count < limit
        return all
    }
}
