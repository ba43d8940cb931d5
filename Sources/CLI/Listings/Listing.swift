// What a command shows at a terminal without `--output`. Scripts get `StatusTable` and the other formats, which never change.

import PikoJSON
import PikoReactor
import PikoText

/// An answer as labelled facts and tables.
struct Listing {
    /// A list of objects.
    struct Table {
        /// Where the answer has the list; nil if it is the list.
        var member: String?
        /// In order of importance. The rows' other fields follow them.
        var fields: [ListingField]
        /// A sentence, which is never dropped.
        var remark: ListingField?
        /// What is missing, and the command that adds one.
        var ifEmpty = ""
    }

    private let facts: [ListingField]
    private let tables: [Table]

    init(facts: [ListingField] = [], tables: [Table]) {
        self.facts = facts
        self.tables = tables
    }

    /// For an answer that is one list.
    init(_ fields: [ListingField], remark: ListingField? = nil, ifEmpty: String = "") {
        self.init(tables: [Table(fields: fields, remark: remark, ifEmpty: ifEmpty)])
    }

    /// `now` is in seconds since 1970.
    func text(_ answer: JSONValue, columns: Int, now: Int64 = Int64(SystemClock.unixNanoseconds / 1_000_000_000)) -> String {
        var blocks = [factLines(answer, columns: columns, now: now)]
        var hidesSomething = omitsMembers(of: answer)
        for table in tables {
            guard let fitted = table.fitted(answer, columns: columns, now: now) else {
                if !table.ifEmpty.isEmpty { blocks.append(TextLayout.wrap(table.ifEmpty, columns: columns)) }
                continue
            }
            blocks.append(fitted.lines)
            if fitted.hidesSomething { hidesSomething = true }
        }
        if hidesSomething { blocks.append(TextLayout.wrap("Some details are hidden. Add -o table to see them.", columns: columns)) }
        return blocks.filter { !$0.isEmpty }.map { $0.joined(separator: "\n") + "\n" }.joined(separator: "\n")
    }

    /// Wraps the sentences around a listing. A line that begins with a label and two spaces continues beside that label.
    static func wrapped(_ text: String, columns: Int?) -> String {
        guard let columns else { return text }
        let lines = text.pieces(between: "\n").flatMap { line in
            let rest = line.firstRange(of: "  ").map { line[$0.upperBound...].drop { $0 == " " } } ?? line
            return TextLayout.wrap(String(rest), after: String(line[..<rest.startIndex]), columns: columns)
        }
        return lines.joined(separator: "\n")
    }

    private func factLines(_ answer: JSONValue, columns: Int, now: Int64) -> [String] {
        let known = facts.map { (title: $0.title, texts: $0.texts(in: answer, now: now)) }.filter { !$0.texts.isEmpty }
        let width = known.reduce(0) { max($0, $1.title.count + 2) }
        return known.flatMap {
            TextLayout.wrap($0.texts.joined(separator: " "), after: TextLayout.pad($0.title, to: width), columns: columns)
        }
    }

    private func omitsMembers(of answer: JSONValue) -> Bool {
        if tables.contains(where: { $0.member == nil }) { return false }
        let shown = facts.map { $0.path[0] } + tables.compactMap(\.member)
        return answer.allMembers.contains { !shown.contains($0.name) }
    }
}

extension Listing.Table {
    /// Nil without rows. A field that no row has takes no room.
    fileprivate func fitted(_ answer: JSONValue, columns: Int, now: Int64) -> FittedTable? {
        let rows = rows(of: member.map { answer[$0] ?? .null } ?? answer)
        if rows.isEmpty { return nil }
        let others = StatusCSV.columns(rows).filter { key in remark?.path != [key] && !fields.contains { $0.path == [key] } }
        let shown = (fields + others.map { ListingField($0) }).filter { field in rows.contains { !field.texts(in: $0, now: now).isEmpty } }
        let cells = rows.map { row in
            FittedTable.Row(shown.map { $0.texts(in: row, now: now) }, remarks: remark?.texts(in: row, now: now) ?? [])
        }
        let titles = shown.map { $0.title.uppercased() }
        return FittedTable(titles: titles, remarkTitle: remark?.title.uppercased() ?? "", rows: cells, columns: columns)
    }

    /// An object gives a row for each member: its name in the first field, and its value in the second.
    private func rows(of list: JSONValue) -> [JSONValue] {
        if let rows = list.array { return rows }
        return list.allMembers.sorted { $0.name < $1.name }.map { member in
            .object(zip(fields, [JSONValue.string(member.name), member.value]).map { JSONMember($0.path[0], $1) })
        }
    }
}
