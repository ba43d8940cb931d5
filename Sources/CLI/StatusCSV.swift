// Answers of the admin port as CSV (RFC 4180), for spreadsheets and billing.
internal import PikoConfig
internal import PikoJSON
internal import PikoTelemetry
internal import PikoText

enum StatusCSV {
    /// A list of objects has a column for each member. Of an object, each member is a line. Nested members get names with dots.
    static func write(_ value: JSONValue) -> String {
        switch value {
        case .array(let elements):
            guard case .object? = elements.first else { return "" }
            let rows = elements.map { isFlat($0) ? $0 : JSONValue.object(flattened($0)) }
            return lines(of: rows, columns: columns(rows), withHeader: true)
        case .object: return line(["name", "value"]) + flattened(value).map { line([field($0.name), cell($0.value)]) }.joined()
        default: return line([cell(value)])
        }
    }

    /// For rows without nested members.
    static func lines(of rows: [JSONValue], columns names: [String], withHeader: Bool) -> String {
        (withHeader ? line(names.map(field)) : "") + rows.map { row in line(values(names, of: row).map(cell)) }.joined()
    }

    /// The list that a command is about, if its answer wraps that list in an object.
    static func rows(of answer: JSONValue, _ command: Command) -> JSONValue? {
        switch command {
        case .serverStatusUpstreamTunnels: return answer["tunnels"]
        case .serverStatusClusterSummary: return answer["nodes"]
        case .serverStatusGossipNode: return answer["Entries"]
        case .serverStatusWorkers:
            let workers: [JSONValue]? = answer["workers"]?.array?.map { worker in
                guard case .object(let members) = worker, let loop = answer["loops"]?.array?.first(where: { $0["worker"] == worker["id"] })
                else { return worker }
                return .object(members + [JSONMember("loop", loop)])
            }
            return workers.map { .array($0) }
        default: return nil
        }
    }

    /// The members of all rows. Some, such as `tenant`, are missing in some rows.
    static func columns(_ rows: [JSONValue]) -> [String] {
        var seen: Set<String> = []
        var names: [String] = []
        for case .object(let members) in rows where !members.elementsEqual(names, by: { $0.name == $1 }) {
            names += members.map(\.name).filter { seen.insert($0).inserted }
        }
        return names
    }

    /// A row's value for each column. Most rows have exactly these members.
    static func values(_ names: [String], of row: JSONValue) -> [JSONValue] {
        let members = row.allMembers
        return members.elementsEqual(names, by: { $0.name == $1 }) ? members.map(\.value) : names.map { row[$0] ?? .null }
    }

    private static func isFlat(_ value: JSONValue) -> Bool {
        guard case .object(let members) = value else { return false }
        return members.allSatisfy { member in
            switch member.value {
            case .array, .object: false
            default: true
            }
        }
    }

    private static func flattened(_ value: JSONValue, prefix: String = "") -> [JSONMember] {
        let members: [JSONMember]
        switch value {
        case .object(let own): members = own
        case .array(let elements): members = elements.enumerated().map { JSONMember("\($0.offset)", $0.element) }
        default: return [JSONMember(String(prefix.dropLast()), value)]
        }
        return members.flatMap { flattened($0.value, prefix: "\(prefix)\($0.name).") }
    }

    private static func line(_ cells: [String]) -> String { cells.joined(separator: ",") + "\r\n" }

    private static func cell(_ value: JSONValue) -> String {
        switch value {
        case .null, .array, .object: ""
        case .bool(let truth): truth ? "true" : "false"
        case .integer(let number): String(number)
        case .number(let number): "\(number)"
        case .string(let text): field(text)
        }
    }

    /// Text stays text: spreadsheets would run a cell that begins like a formula.
    private static func field(_ text: String) -> String {
        let isFormula = text.utf8.first.map { "=+-@\t\r".utf8.contains($0) } ?? false
        let shown = isFormula ? "'" + text : text
        guard shown.utf8.contains(where: { $0 <= UInt8(ascii: ",") && ",\"\r\n".utf8.contains($0) }) else { return shown }
        return "\"" + shown.replacing("\"", with: "\"\"") + "\""
    }
}
