// Lays out a table for a terminal of a given width. It drops the last columns and shortens lists, but never cuts a value.

/// Cells must be free of control characters.
package struct FittedTable {
    package struct Row {
        /// One for each title. A cell with several values is a list, which may become "first +4".
        var cells: [[String]]
        /// Sentences such as a cause and its fix. They are always shown, beside the cells or below them.
        var remarks: [String]

        package init(_ cells: [[String]], remarks: [String] = []) {
            self.cells = cells
            self.remarks = remarks.filter { !$0.isEmpty }
        }
    }

    private static let gap = 2
    /// A row means nothing without its name and its state, so these columns stay even if they need a second line.
    private static let columnsMin = 2
    /// Wrapped sentences are hard to read in less room.
    private static let remarkWidthMin = 36

    private let titles: [String]
    private let remarkTitle: String
    private let rows: [Row]
    private let columns: Int
    /// Of the columns that are shown.
    private var widths: [Int] = []

    /// `titles` are in order of importance.
    package init(titles: [String], remarkTitle: String = "", rows: [Row], columns: Int) {
        self.titles = titles
        self.remarkTitle = rows.contains { !$0.remarks.isEmpty } ? remarkTitle : ""
        self.rows = rows
        self.columns = columns

        var spare = columns + Self.gap
        for column in titles.indices {
            // One owner's long name must not hide the other columns of everybody.
            let needed = min(width(of: column, listRoom: 0), max(columns / 2, TextLayout.width(titles[column])))
            if needed + Self.gap > spare, column >= Self.columnsMin { break }
            widths.append(needed)
            spare -= needed + Self.gap
        }
        for column in widths.indices {
            let extra = width(of: column, listRoom: widths[column] + spare) - widths[column]
            guard extra > 0, extra <= spare else { continue }
            widths[column] += extra
            spare -= extra
        }
    }

    /// Whether a column or a part of a list is missing.
    package var hidesSomething: Bool {
        if widths.count < titles.count { return true }
        return rows.contains { row in zip(row.cells, widths).contains { Self.shownCount($0, room: $1) < $0.count } }
    }

    package var lines: [String] {
        let hasRoom = remarkStart + TextLayout.width(remarkTitle) <= columns
        let showsRemarkTitle = hasRoom && rows.contains { !$0.remarks.isEmpty && fitBeside($0.remarks) }
        return lines(of: Row(titles.map { [$0] }, remarks: showsRemarkTitle ? [remarkTitle] : [])) + rows.flatMap(lines(of:))
    }

    private var remarkStart: Int { widths.reduce(0) { $0 + $1 + Self.gap } }

    private func width(of column: Int, listRoom: Int) -> Int {
        rows.reduce(TextLayout.width(titles[column])) { max($0, TextLayout.width(Self.text($1.cells[column], room: listRoom))) }
    }

    private func lines(of row: Row) -> [String] {
        var lines = [""]
        func place(_ text: String, at start: Int) {
            if start > 0, TextLayout.width(lines[lines.count - 1]) + Self.gap > start { lines.append("") }
            let before = lines.removeLast()
            lines += TextLayout.wrap(text, after: TextLayout.pad(before, to: start), columns: columns)
        }
        var start = 0
        for (cell, width) in zip(row.cells, widths) {
            place(Self.text(cell, room: width), at: start)
            start += width + Self.gap
        }
        guard fitBeside(row.remarks) else { return lines + row.remarks.flatMap { TextLayout.indented($0, columns: columns) } }
        for remark in row.remarks { place(remark, at: start) }
        return lines
    }

    private func fitBeside(_ remarks: [String]) -> Bool {
        let room = columns - remarkStart
        let lines = room < Self.remarkWidthMin ? remarks : remarks.flatMap { TextLayout.wrap($0, columns: room) }
        return lines.allSatisfy { TextLayout.width($0) <= room }
    }

    private static func text(_ values: [String], room: Int) -> String {
        guard values.count > 1 else { return values.first ?? "-" }
        let count = shownCount(values, room: room)
        return values.prefix(count).joined(separator: " ") + (count < values.count ? " +\(values.count - count)" : "")
    }

    /// How many of a list's values fit, together with the count of the others. The first is always shown.
    private static func shownCount(_ values: [String], room: Int) -> Int {
        var shown = 1
        var used = -1
        for (index, value) in values.enumerated() where used < room {
            used += 1 + TextLayout.width(value)
            let others = values.count - index - 1
            if used + (others > 0 ? " +\(others)".count : 0) <= room { shown = index + 1 }
        }
        return shown
    }
}
