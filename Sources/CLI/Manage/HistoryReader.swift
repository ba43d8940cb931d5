// Reads the name, the period and the limit of `piko events`, and fetches the pages of such a list.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelperJobs
import PikoHelpers
import PikoJSON
import PikoReactor
import PikoText
import PikoWire

/// One list of events or visits.
struct HistoryReader {
    /// Nil for a list without one.
    let limit: Int?
    let until: DateTime?
    /// The page that was read last.
    private(set) var page = JSONValue.null
    /// Whether the list has more than its limit.
    private(set) var isCut = false
    private let command: ManageCommand
    /// "events" or "visits".
    private let noun: String
    private let now = UnixTime(nanoseconds: SystemClock.unixNanoseconds)
    private let since: DateTime?
    private var searched: HistorySubject?
    private var missingNodes: Set<String> = []

    static let usualLimit = 200
    private static let pageSize = 1_000
    private static let keptTime = Duration.days(30)

    init(_ command: ManageCommand, of noun: String) throws(CommandFailure) {
        self.command = command
        self.noun = noun
        let start = try Self.time("since", of: command, now: now)
        let end = try Self.time("until", of: command, now: now)
        if let start, start.time > now { throw CommandFailure("piko: --since: \(start.text) is in the future") }
        if let start, let end, end <= start { throw CommandFailure("piko: --until: must be later than --since") }
        since = start
        until = end
        let isComplete = start != nil || command.format == .csv
        let chosen: Int? = try command.value("limit")
        guard chosen ?? 1 > 0 else { throw CommandFailure("piko: --limit: must be at least 1") }
        limit = chosen ?? (isComplete ? nil : Self.usualLimit)
    }

    /// In whole seconds, as the API takes it.
    private static func time(_ flag: String, of command: ManageCommand, now: UnixTime) throws(CommandFailure) -> DateTime? {
        guard let text = command.text(flag)?.string else { return nil }
        if let time = DateTime(dateOrTime: text) { return time }
        guard let span = try? Duration(settingText: text), span > .zero else {
            let forms = "a positive duration such as 3h, a date such as 2026-11-22, or a time such as 2026-11-22T14:30"
            throw CommandFailure("piko: --\(flag): \"\(VisibleText.escaping(text))\" must be \(forms)")
        }
        return DateTime(UnixTime(seconds: (now - span).seconds))
    }

    /// The time that the list covers, apart from its limit.
    var period: Range<DateTime> {
        let start = max(since ?? DateTime(.zero), DateTime(now - Self.keptTime))
        return start..<max(start, until ?? DateTime(now + .seconds(1)))
    }

    /// Passes on the items, the latest first, until `take` returns false because the list is full.
    mutating func read(_ extra: [(String, String)] = [], take: (JSONValue) -> Bool) throws(CommandFailure) {
        var query = extra + [("subject", command.name)]
        if let since { query.append(("since", since.text)) }
        if let until { query.append(("until", until.text)) }
        // A visit has two items.
        query.append(("limit", "\(min(2 * min(limit ?? Self.pageSize, Self.pageSize) + 1, Self.pageSize))"))
        var after = ""
        repeat {
            page = try command.client.call(.get, noun + "?" + PercentText.query(query + [("after", after)]))
            missingNodes.formUnion(page["missing_nodes"]?.allStrings ?? [])
            if after.isEmpty { searched = page["searched"].map { HistorySubject($0) } }
            isCut = !page.items("items").allSatisfy(take)
            after = page.items("items").isEmpty ? "" : page.text("next")
        } while !isCut && !after.isEmpty
    }

    /// Says what was searched for. Throws if nothing has that name.
    func introduce() throws(CommandFailure) {
        guard let searched else { return }
        let name = VisibleText.escaping(searched.name)
        guard searched.isKnown else {
            warnOfMissingNodes()
            throw CommandFailure(
                """
                piko: no tenant, user or device is called \(name), and the history has nothing with that name
                A tenant's endpoint is written TENANT/ENDPOINT.
                """)
        }
        let subject = searched.kind == .text ? "the name \(name)" : "the \(searched.kind.rawValue) \(name)"
        let start = searched.ownedSince ?? period.lowerBound
        let text = "Searched for \(subject), from \(start.text) until \(until?.text ?? "now")."
        Output.complain(Listing.wrapped(text, columns: command.listingColumns) + "\n")
    }

    /// Says what the list leaves out.
    func conclude() {
        if isCut { Output.complain("There are earlier \(noun). To see them, raise --limit.\n") }
        if searched?.isBeforeOwner == true {
            Output.complain("This period ends before the name's present owner was created. Any \(noun) in it are a former owner's.\n")
        }
        if searched?.hasEarlier == true, let start = searched?.ownedSince {
            Output.complain("This name has \(noun) from before its present owner. To see them, add --until \(start.text).\n")
        }
        warnOfMissingNodes()
    }

    private func warnOfMissingNodes() {
        for node in missingNodes.sorted().map(HostNames(command.client).label) {
            Output.complain("warning: node \(VisibleText.escaping(node)) gave no \(noun), so some may be missing\n")
        }
    }
}
