// A node's copy of all sheets of usage.
//
// No run is in two sheets, so their sum counts nothing twice. Sheets that share a run merge by maximum, in any order and any number of times.

/// The sheets, by name.
public struct UsageLedger: Equatable, Sendable {
    private(set) var sheets: [UInt64: UsageSheet] = [:]

    /// With more ended sheets than this, they are folded into one.
    public static let endedMax = 8
    /// An answer ends with the sheet that reaches this many rows.
    static let pageRows = 16_384

    public init() {}

    public var names: Set<UInt64> { Set(sheets.keys) }

    public func total(of owner: String) -> UsageRow { sheets.values.reduce(UsageRow()) { $0.adding($1.rows[owner] ?? UsageRow()) } }

    public var owners: Set<String> { sheets.values.reduce(into: []) { $0.formUnion($1.rows.keys) } }

    func isFolded(_ run: UInt64) -> Bool { sheets.values.contains { $0.runs.count > 1 && $0.runs.contains(run) } }

    public mutating func merge(_ sheet: UsageSheet) {
        var merged = sheet
        for other in sheets.values where !other.runs.isDisjoint(with: sheet.runs) {
            merged = merged.joined(with: other) { $0.maximum($1) }
            sheets[other.name] = nil
        }
        sheets[merged.name] = merged
    }

    /// Adds up the named sheets if they are many. Their runs must have ended, and this ledger must have their last totals.
    public mutating func fold(_ names: Set<UInt64>) {
        let ended = names.compactMap { sheets[$0] }
        guard ended.count > Self.endedMax else { return }
        merge(ended.dropFirst().reduce(ended[0]) { $0.joined(with: $1) { $0.adding($1) } })
    }

    /// A copy with one tenant's rows. Never merge its sheets into a whole ledger.
    public func only(_ owner: String) -> UsageLedger {
        var part = UsageLedger()
        part.sheets = sheets.mapValues { UsageSheet(runs: $0.runs, rows: $0.rows[owner].map { [owner: $0] } ?? [:]) }
        return part
    }

    // MARK: Between nodes

    /// Asks for the sheets from the name `first` on that are newer than this ledger's.
    public func request(from first: UInt64 = 0, owner: String = "") -> UsageRequest {
        UsageRequest(first: first, owner: owner, known: sheets.mapValues(\.version))
    }

    func page(for request: UsageRequest, run: UInt64) -> UsagePage {
        let all = request.owner.isEmpty ? sheets : only(request.owner).sheets
        var page = UsagePage(run: run)
        var rows = 0
        for sheet in all.values.sorted(by: { $0.name < $1.name }) where sheet.name >= request.first {
            if request.known[sheet.name]?.covers(sheet.version) == true { continue }
            if rows >= Self.pageRows {
                page.next = sheet.name
                break
            }
            page.sheets.append(sheet)
            rows += sheet.rows.count
        }
        return page
    }
}
