// The rows of a list that may have hundreds of thousands. It keeps them as text, which takes a fraction of the memory of parsed JSON.

import PikoHelpers
import PikoJSON

/// Takes rows, the latest first, and prints them the oldest first.
struct RowSpool {
    private var rows: [(time: Int64, text: [UInt8])] = []
    /// The members of all rows, for CSV.
    private var members: [String] = []

    /// Each block of a table has its own header and widths.
    private static let blockRows = 2_000

    var count: Int { rows.count }

    /// `time`: in milliseconds since 1970.
    mutating func add(_ row: JSONValue, at time: Int64) {
        rows.append((time, row.documentBytes))
        let own = row.allMembers
        if own.elementsEqual(members, by: { $0.name == $1 }) { return }
        // An optional member keeps its place among the others.
        for (index, member) in own.enumerated() where !members.contains(member.name) {
            let previous = index == 0 ? nil : members.firstIndex(of: own[index - 1].name)
            members.insert(member.name, at: previous.map { $0 + 1 } ?? 0)
        }
    }

    /// Returns the exit status.
    mutating func print(with command: ManageCommand, columns: [String], listing: Listing, ifEmpty hint: String) -> Int32 {
        if rows.isEmpty { return command.print(rows: [], columns: columns, listing: listing, ifEmpty: hint) }
        rows.reverse()
        rows.sort { $0.time < $1.time }
        for start in stride(from: 0, to: rows.count, by: Self.blockRows) {
            let block = rows[start..<min(start + Self.blockRows, rows.count)].map(\.text)
            let isPrinted: Bool
            switch command.format {
            case .json:
                let texts = block.map { String(decoding: $0, as: UTF8.self) }.joined(separator: ",")
                isPrinted = Output.print((start == 0 ? "[" : ",") + texts + (start + block.count == rows.count ? "]\n" : ""))
            case .csv:
                let parsed = block.map { (JSONValue(document: $0) ?? .null).visible }
                isPrinted = Output.print(StatusCSV.lines(of: parsed, columns: members, withHeader: start == 0))
            case .table, .yaml, .original:
                let parsed = block.compactMap { JSONValue(document: $0) }
                isPrinted = command.print(rows: parsed, columns: columns, listing: listing, ifEmpty: hint) == 0
            }
            guard isPrinted else { return 1 }
        }
        return 0
    }
}
