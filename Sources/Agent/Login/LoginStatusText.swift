// Lays out the answer of `piko status` for people.

internal import PikoBase
internal import PikoJSON
internal import PikoText

/// The layout.
enum LoginStatusText {
    /// `columns`: the terminal's width; nil keeps each fact and each endpoint on one line.
    static func make(_ status: JSONValue, columns: Int? = nil, filter: String = "") -> String {
        let (share, reach) = (status["share"] ?? .null, status["reach"] ?? .null)
        func list(_ value: JSONValue?) -> String { (value?.allStrings ?? []).joined(separator: ", ") }
        let facts: [(String, String)] = [
            ("User", share.text("user")), ("Server", status.text("server")),
            ("Until", share["expiry"]?.integer.map { TerminalText.localTime(UInt64(clamping: $0)) } ?? ""),
            ("May share", list(share["endpoints"])), ("Own hosts", list(share["hosts"])), ("Own ports", list(share["ports"])),
            ("May reach", list(reach["endpoints"])), ("Problem", share.text("error") + reach.text("error")),
        ]
        var lines = facts.filter { !$0.1.isEmpty }.flatMap {
            TextLayout.wrap(TerminalText.safe($0.1), after: TerminalText.pad($0.0, 11), columns: columns ?? .max)
        }
        if share["error"] == nil {
            lines += [""] + online(share, reach, profile: status.text("profile"), columns: columns, filter: filter)
        }
        return lines.map { TerminalText.safe($0) + "\n" }.joined()
    }

    private static func online(_ share: JSONValue, _ reach: JSONValue, profile: String, columns: Int?, filter: String) -> [String] {
        guard share.text("source") == "server" else { return ["This is what your token says. The server does not list what is online."] }
        let (own, reachable) = (share["online"]?.array ?? [], reach["online"]?.array ?? [])
        let rows = own + reachable.filter { row in !own.contains { $0["name"] == row["name"] } }
        let isWhole = share["complete"] == .bool(true) && (reach == .null || reach["complete"] == .bool(true))
        var nothing = "Nothing is online." + (columns == nil ? "" : " Share a service with: piko http PORT")
        if !filter.isEmpty { nothing = "Nothing is online with \"\(filter)\" in its name." }
        if rows.isEmpty { return [isWhole ? nothing : "The server can't list what is online now. Try again."] }
        let shown = rows.map { row in
            let name = row.text("name")
            // Another user may have chosen the name, and the command is meant to be pasted.
            let word = !name.hasPrefix("-") && name.utf8.allSatisfy { ASCII.isAlphanumeric($0, or: "-_./") } ? name : "NAME"
            let flags = (row["udp"] == .bool(true) ? " --udp" : "") + (profile == "default" ? "" : " --profile \(profile)")
            let address = row["url"]?.string ?? (reach == .null ? "-" : "piko connect \(word) PORT\(flags)")
            // An agent can give its endpoint the same name as an alias, but no blank.
            let title = row["alias"]?.string.map { "\($0) (alias)" } ?? name
            return OnlineTable.Row(name: title, address: address, otherAddresses: otherAddresses(row))
        }
        let lines = columns.map { OnlineTable.lines(shown, columns: $0) } ?? unwrapped(shown)
        return lines + (isWhole ? [] : ["More endpoints may be online. Narrow the list with: piko status FILTER"])
    }

    private static func unwrapped(_ rows: [OnlineTable.Row]) -> [String] {
        let width = rows.reduce(6) { max($0, $1.name.count) } + 2
        let lines = rows.map { row in
            let others = row.otherAddresses.joined(separator: ", ")
            return TerminalText.pad(row.name, width) + row.address + (others.isEmpty ? "" : "  (also at \(others))")
        }
        return [TerminalText.pad("ONLINE", width) + "ADDRESS"] + lines
    }

    private static func otherAddresses(_ row: JSONValue) -> [String] {
        let ports = row["public_ports"]?.allStrings ?? []
        let claims = (row["claims"]?.allStrings ?? []).compactMap { ClaimName($0) }.filter { claim in
            guard let number = claim.number else { return true }
            return !ports.contains { $0.hasSuffix(":\(number)") }
        }
        return claims.map(\.phrase) + ports.map { "the public port \($0)" }
    }
}
