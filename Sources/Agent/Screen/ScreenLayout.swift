// Lays out the live screen for a terminal of a given size.

/// The contents of the screen.
struct ScreenLayout {
    /// ANSI attributes.
    enum Style: String {
        case normal = "0", strong = "1", faint = "2", good = "32", warning = "33", bad = "31", qrCode = "97;40"
    }

    /// A labelled value at the top.
    struct Fact: Equatable {
        let label: String
        let text: String
        let style: Style

        init(_ label: String, _ text: String, _ style: Style = .normal) {
            self.label = label
            self.text = TerminalText.safe(text)
            self.style = style
        }
    }

    private static let labelWidth: Int = 11

    var facts: [Fact] = []
    /// Newest first. Nil if no listener serves HTTP.
    var requests: [RequestLine]?
    var qrCode: [String] = []
    var usesColor: Bool = false

    /// At most `rows` lines of at most `columns` characters. Facts wrap, so that an address is never clipped.
    func lines(columns: Int, rows: Int) -> [String] {
        var top: [String] = facts.flatMap { lines(of: $0, columns) }
        var code: [String] = qrCode
        if let width: Int = code.first?.count, width > columns || top.count + code.count > rows {
            top += lines(of: Fact("QR code", "Enlarge the window to see it."), columns)
            code = []
        }
        if top.count + code.count < rows { top.append("") }
        let margin: Int = code.first.map { $0.count + 2 } ?? 0
        let table: [String] = margin > 0 && columns - margin < 32 ? [] : table(columns - margin, max(0, rows - top.count))
        for index in 0..<max(code.count, table.count) {
            let left: String = index < code.count ? paint(code[index], .qrCode) : TerminalText.pad("", margin - 2)
            top.append(index < table.count ? left + (margin > 0 ? "  " : "") + table[index] : left)
        }
        return Array(top.prefix(rows))
    }

    private func lines(of fact: Fact, _ columns: Int) -> [String] {
        // A strong value is meant to be copied. It gets a line of its own if that keeps it in one piece.
        if columns < 50 || fact.style == .strong && fact.text.count > columns - Self.labelWidth {
            let parts: [String] = fact.style == .strong ? [fact.label + ":", fact.text] : ["\(fact.label): \(fact.text)"]
            return parts.flatMap { TerminalText.wrap($0, columns) }.map { paint($0, fact.style) }
        }
        return TerminalText.wrap(fact.text, columns - Self.labelWidth).enumerated().map {
            TerminalText.pad($0.offset == 0 ? fact.label : "", Self.labelWidth) + paint($0.element, fact.style)
        }
    }

    private func table(_ columns: Int, _ rows: Int) -> [String] {
        guard let requests else { return [] }
        let heading: String = requests.isEmpty ? "No requests yet. Ctrl+C quits." : RequestLine.localHeading
        return [paint(TerminalText.clip(heading, columns), .faint)]
            + requests.prefix(rows).map {
                paint(TerminalText.clip($0.text, columns), $0.status >= 500 ? .bad : $0.status >= 400 ? .warning : .normal)
            }
    }

    func paint(_ text: String, _ style: Style) -> String {
        usesColor && style != .normal ? "\u{1B}[\(style.rawValue)m\(text)\u{1B}[0m" : text
    }
}
