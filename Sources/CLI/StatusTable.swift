// Answers as the full tables of `--output table`. A list of objects is a table with a column for each member; of an object the
// plain members are lines, and each list or object in it a table below them.
internal import PikoJSON
internal import PikoMemory
internal import PikoTelemetry

enum StatusTable {
    /// A wider cell shifts the rest of its own row. Otherwise one cell could multiply the size of a long table.
    private static let columnWidthMax = 256

    /// The value as text. `name` is what the keys of a plain object are called.
    static func write(_ value: JSONValue, keys name: String) -> String {
        switch value {
        case .array(let elements): return table(elements)
        case .object(let members):
            if value.isOfNumbers { return counts(members, name) }
            var text = ""
            for member in members where !isTable(member) { text += "\(Diagnosis.plain(member.name)): \(plain(member.value))\n" }
            for member in members where isTable(member) { text += "\n" + write(member.value, keys: name) }
            return text
        default: return cell(value) + "\n"
        }
    }

    /// What gets a table of its own: a list of objects, and an object with the number of listeners of each endpoint.
    private static func isTable(_ member: JSONMember) -> Bool {
        switch member.value {
        case .array(let elements): elements.isEmpty || elements.contains { if case .object = $0 { true } else { false } }
        case .object: member.name == "endpoints"
        default: false
        }
    }

    /// A value on one line.
    static func plain(_ value: JSONValue) -> String {
        switch value {
        case .object(let members): members.map { "\(Diagnosis.plain($0.name)) \(plain($0.value))" }.joined(separator: ", ")
        case .array(let elements): elements.map(plain).joined(separator: " ")
        default: cell(value)
        }
    }

    private static func counts(_ members: [JSONMember], _ name: String) -> String {
        let sorted = members.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
        return lines([[name.uppercased(), "LISTENERS"]] + sorted.map { [Diagnosis.plain($0.name), cell($0.value)] })
    }

    private static func table(_ elements: [JSONValue]) -> String {
        guard case .object? = elements.first else { return "nothing\n" }
        let names = StatusCSV.columns(elements)
        return lines(
            [names.map { Diagnosis.plain($0).uppercased() }] + elements.map { StatusCSV.values(names, of: $0).map(cell) })
    }

    /// Columns as wide as their widest cell within `columnWidthMax`.
    private static func lines(_ rows: [[String]]) -> String {
        var widths = [Int](repeating: 0, count: rows.first?.count ?? 0)
        for row in rows {
            for column in widths.indices {
                let needed = width(row[column])
                if needed <= columnWidthMax { widths[column] = max(widths[column], needed) }
            }
        }
        let spaces = [UInt8](repeating: UInt8(ascii: " "), count: (widths.max() ?? 0) + 2)
        var text = ByteBuffer()
        for row in rows {
            for column in widths.indices {
                text.append(row[column])
                text.append(spaces.span.extracting(first: max(widths[column] - width(row[column]), 0) + 2))
            }
            var end = text.count
            while end > 0, text.span[end - 1] == UInt8(ascii: " ") { end -= 1 }
            text.truncate(to: end)
            text.append(UInt8(ascii: "\n"))
        }
        return String(decoding: [UInt8](copying: text.span), as: UTF8.self)
    }

    /// ASCII needs no Unicode rules, which are slow in a table of a whole fleet.
    private static func width(_ text: String) -> Int { text.utf8Span.isKnownASCII ? text.utf8.count : text.count }

    /// A cell never has control characters: names come from other machines.
    private static func cell(_ value: JSONValue) -> String {
        switch value {
        case .null: ""
        case .bool(let truth): truth ? "yes" : "no"
        case .integer(let number): String(number)
        case .number(let number): rounded(number)
        case .string(let text): text.isPrintableASCII ? text : Diagnosis.plain(text)
        case .array(let elements): "\(elements.count)"
        case .object(let members): "\(members.count)"
        }
    }

    /// At most three places behind the point.
    private static func rounded(_ number: Double) -> String {
        abs(number) < 1e12 ? "\((number * 1_000).rounded() / 1_000)" : "\(number)"
    }
}

extension String {
    var isPrintableASCII: Bool {
        let bytes = utf8Span.span
        var others = 0
        for index in bytes.indices where bytes[index] &- 0x20 >= 0x5f { others &+= 1 }
        return others == 0
    }
}
