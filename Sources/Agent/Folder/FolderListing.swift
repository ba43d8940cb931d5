// The page that lists a shared folder. Pure.

internal import PikoReactor
internal import PikoTelemetry
internal import PikoText
internal import PikoWire

/// Collects entries, and shows folders first.
struct FolderListing {
    /// A listing names at most this many entries, and counts the rest.
    static let entriesMax = 2_000

    private static let style = """
        body { max-width: 48rem; margin: 3rem auto }
        h1, a { overflow-wrap: anywhere }
        a { display: block; text-decoration: none }
        a:hover { text-decoration: underline }
        table { width: 100%; margin-top: 1.5rem; border-collapse: collapse; font-variant-numeric: tabular-nums }
        th, td { padding: .35rem 0; text-align: left; vertical-align: baseline }
        th { border-bottom: 1px solid #8885 }
        th:first-child { width: 100% }
        th, td + td { font-size: .85rem; opacity: .75; white-space: nowrap }
        th + th, td + td { padding-left: 3vw; text-align: right }
        """

    private var folders = ""
    private var files = ""
    private var count = 0

    mutating func add(_ name: String, _ facts: FileFacts) {
        let slash = facts.isFolder ? "/" : ""
        let time = Timestamp.text(unixSeconds: UInt64(clamping: facts.modified))
        let row = """
            <tr><td><a href="./\(PercentText.encode(name))\(slash)">\(HTMLText.escape(name))\(slash)</a>\
            <td>\(facts.isFolder ? "" : Self.size(facts.size))<td>\(time.prefix(10)) \(time.dropFirst(11).prefix(5))

            """
        if facts.isFolder { folders += row } else { files += row }
        count += 1
    }

    func page(at segments: [String], omitted: Int) -> String {
        """
        \(OwnPage.start(title: HTMLText.escape("/" + segments.map { $0 + "/" }.joined()), style: Self.style))
        <table>
        <tr><th>Name<th>Size<th>Modified (UTC)
        \(segments.isEmpty ? "" : "<tr><td><a href=\"../\">../</a><td><td>\n")\(folders)\(files)</table>
        <footer>\(count) \(count == 1 ? "entry" : "entries")\(omitted > 0 ? "; \(omitted) more are not listed" : "")</footer>
        </html>

        """
    }

    static func size(_ bytes: UInt64) -> String {
        if bytes < 1_024 { return "\(bytes) B" }
        let power = min(4, (63 - bytes.leadingZeroBitCount) / 10)
        let tenths = ((bytes >> (10 * power - 10)) * 10 + 512) >> 10
        return "\(tenths / 10).\(tenths % 10) \(["KiB", "MiB", "GiB", "TiB"][power - 1])"
    }
}
