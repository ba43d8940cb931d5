// Text for a terminal: escaping, fitting, and the one-line form of a request.

internal import PikoBase
internal import PikoReactor
internal import PikoTelemetry

/// Formats text in which every character is one column wide.
enum TerminalText {
    /// Escapes everything but printable ASCII, so that no visitor can control the terminal or break the layout.
    static func safe(_ text: String) -> String {
        text.unicodeScalars.map { (0x20..<0x7f).contains($0.value) ? String($0) : $0.escaped(asASCII: true) }.joined()
    }

    static func pad(_ text: String, _ width: Int) -> String { text + String(repeating: " ", count: max(0, width - text.count)) }

    static func clip(_ text: String, _ width: Int) -> String {
        text.count <= width ? text : String((text.prefix(max(0, width - 3)) + "...").prefix(max(0, width)))
    }

    /// Breaks the text at spaces where possible.
    static func wrap(_ text: String, _ width: Int) -> [String] {
        var lines: [String] = []
        var rest: Substring = text[...]
        while rest.count > max(1, width) {
            let end: String.Index = rest.prefix(width + 1).dropFirst().lastIndex(of: " ") ?? rest.prefix(max(1, width)).endIndex
            lines.append(String(rest[..<end]))
            rest = rest[end...].drop { $0 == " " }
        }
        return lines + [String(rest)]
    }

    /// For example "2026-03-01 14:30".
    static func localTime(_ unixSeconds: UInt64) -> String {
        let text = Timestamp.text(unixSeconds: LocalTime.shifted(unixSeconds))
        return "\(text.prefix(10)) \(text.dropFirst(11).prefix(5))"
    }

    static func duration(_ duration: Duration) -> String {
        let tenths: UInt64 = duration.clampedNanoseconds / 100_000
        if tenths < 100 { return "\(tenths / 10).\(tenths % 10)ms" }
        return tenths < 10_000 ? "\(tenths / 10)ms" : "\(tenths / 10_000).\(tenths / 1_000 % 10)s"
    }
}

/// One request as a row of a table. The path comes last, because it may be clipped.
struct RequestLine {
    static let heading: String = "UTC      STATUS TIME    REQUEST"
    static let localHeading = "AT       STATUS TIME    REQUEST"

    /// As in RFC 3339.
    var timestamp: String
    var method: String
    var path: String
    var status: Int
    /// Nil while the request runs.
    var duration: Duration?
    var note: String = ""

    var text: String {
        let cells: [String] = [
            String(timestamp.dropFirst(11).prefix(8)), TerminalText.pad(status == 0 ? "-" : "\(status)", 6),
            TerminalText.pad(duration.map(TerminalText.duration) ?? "running", 7), method, path, note.isEmpty ? "" : "(\(note))",
        ]
        return TerminalText.safe(cells.filter { !$0.isEmpty }.joined(separator: " "))
    }
}
