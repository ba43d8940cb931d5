// The table of endpoints and their addresses that `piko status` and `piko service` show at a terminal.

import PikoJSON
import PikoText

enum OnlineTable {
    struct Row: Equatable {
        var name: String
        /// A URL, or the command that reaches the endpoint.
        var address: String
        /// Such as "the public port piko.example.com:25565".
        var otherAddresses: [String]
        var notes: [String] = []
    }

    static func lines(_ rows: [Row], title: String = "ONLINE", columns: Int) -> [String] {
        let cells = rows.map { row in
            let remarks = [row.address] + row.otherAddresses.map { "also at \($0)" } + row.notes
            return FittedTable.Row([[TerminalText.safe(row.name)]], remarks: remarks.map(TerminalText.safe))
        }
        return FittedTable(titles: [title], remarkTitle: "ADDRESS", rows: cells, columns: columns).lines
    }
}

extension OnlineTable.Row {
    init(_ json: JSONValue) {
        self.init(
            name: json.text("name"), address: json.text("address"), otherAddresses: json["other_addresses"]?.allStrings ?? [],
            notes: json["notes"]?.allStrings ?? [])
    }

    var json: JSONValue {
        JSONValue(fields: [
            "name": .string(name), "address": .string(address), "other_addresses": JSONValue(strings: otherAddresses),
            "notes": JSONValue(strings: notes),
        ])
    }
}
