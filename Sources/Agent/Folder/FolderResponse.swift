// The response to a request for a shared folder: a file, a part of it, a listing, a redirect or an error.

internal import Glibc
internal import PikoMemory
internal import PikoReactor
internal import PikoText
internal import PikoWire

/// One response.
struct FolderResponse {
    /// A listing names at most this many entries, and says so.
    static let listedMax = 2_000

    var status: String
    var fields: [String] = []
    var body: [UInt8] = []
    /// Sent in place of `body`.
    var file: (entry: ConfinedFolder.Entry, range: Range<UInt64>)?

    /// A response whose body repeats its status.
    init(_ status: String, _ fields: [String] = []) {
        self.status = status
        self.fields = fields + ["Content-Type: text/plain; charset=utf-8"]
        body = Array((status + "\n").utf8)
    }

    /// `headers` has its names in lower case.
    init(_ folder: ConfinedFolder, path raw: [UInt8], query: String, headers: [String: String]) {
        // Hidden, forbidden and missing files look alike.
        self.init("404 Not Found")
        guard let path = FolderPath(raw) else { return }
        do throws(SystemError) {
            let entry = try Self.open(path.segments, in: folder)
            if !entry.isFolder {
                if !path.endsWithSlash { send(entry, name: path.segments.last ?? "", headers) }
            } else if !path.endsWithSlash {
                // A relative location can't lead to another host, and works behind a route that strips a prefix.
                self.init("302 Found", ["Location: ./\(FolderPath.encoded(path.segments.last ?? ""))/\(query)"])
            } else if let index = try? Self.open(path.segments + ["index.html"], in: folder), !index.isFolder {
                send(index, name: "index.html", headers)
            } else {
                try list(entry, at: path.segments, in: folder)
            }
        } catch {
            if [EMFILE, ENFILE, ENOMEM].contains(error.code) { self = .busy }
        }
    }

    static var busy: FolderResponse { FolderResponse("503 Service Unavailable", ["Retry-After: 1"]) }

    private static func open(_ segments: [String], in folder: ConfinedFolder) throws(SystemError) -> ConfinedFolder.Entry {
        let (entry, place) = try folder.open(segments)
        // A link may lead to a hidden file.
        if place.contains(where: FolderPath.isHidden) { throw SystemError(code: ENOENT, call: "open") }
        return entry
    }

    private mutating func send(_ entry: ConfinedFolder.Entry, name: String, _ headers: [String: String]) {
        var text = ByteBuffer()
        HTTPDate.write(entry.modified.seconds, into: &text)
        let date = String(decoding: [UInt8](copying: text.span), as: UTF8.self)
        let tag = "\"\(entry.modified.seconds).\(entry.modified.nanoseconds)-\(entry.size)\""
        (status, body) = ("200 OK", [])
        fields = ["ETag: \(tag)", "Last-Modified: \(date)"]
        if headers["if-none-match"].map({ $0 == "*" || $0.contains(tag) }) ?? (headers["if-modified-since"] == date) {
            status = "304 Not Modified"
            return
        }
        fields += ["Content-Type: \(MediaType.of(name))", "Accept-Ranges: bytes"]
        let isCurrent = headers["if-range"].map { $0 == tag || $0 == date } ?? true
        switch ByteRange(isCurrent ? headers["range"] : nil, size: entry.size) {
        case .whole: file = (entry, 0..<entry.size)
        case .unsatisfiable: self = FolderResponse("416 Range Not Satisfiable", ["Content-Range: bytes */\(entry.size)"])
        case .part(let range):
            (status, file) = ("206 Partial Content", (entry, range))
            fields.append("Content-Range: bytes \(range.lowerBound)-\(range.upperBound - 1)/\(entry.size)")
        }
    }

    private mutating func list(_ entry: ConfinedFolder.Entry, at segments: [String], in folder: ConfinedFolder) throws(SystemError) {
        let title = Self.escaped("/" + segments.map { $0 + "/" }.joined())
        var page =
            "<!doctype html>\n<meta name=\"viewport\" content=\"width=device-width\">\n<title>\(title)</title>\n<h1>\(title)</h1>\n<ul>\n"
        if !segments.isEmpty { page += "<li><a href=\"../\">../</a>\n" }
        let visible = try entry.names().filter { !FolderPath.isHidden($0) }
        for name in visible.prefix(Self.listedMax) {
            guard let isFolder = entry.isFolder(child: name) ?? (try? Self.open(segments + [name], in: folder))?.isFolder else { continue }
            let slash = isFolder ? "/" : ""
            page += "<li><a href=\"./\(FolderPath.encoded(name))\(slash)\">\(Self.escaped(name))\(slash)</a>\n"
        }
        page += "</ul>\n" + (visible.count > Self.listedMax ? "<p>\(visible.count - Self.listedMax) more are not listed.\n" : "")
        (status, body) = ("200 OK", Array(page.utf8))
        fields = ["Content-Type: text/html; charset=utf-8", "Content-Security-Policy: default-src 'none'"]
    }

    private static func escaped(_ text: String) -> String {
        text.unicodeScalars.map { "<>&\"'".unicodeScalars.contains($0) ? "&#\($0.value);" : String($0) }.joined()
    }

    /// The status line and the header fields. Files change while they are shared, so browsers must ask again each time.
    func head(closes: Bool) -> String {
        let length = file.map { $0.range.upperBound - $0.range.lowerBound } ?? UInt64(body.count)
        var lines = ["HTTP/1.1 \(status)"] + fields + ["Cache-Control: no-cache", "X-Content-Type-Options: nosniff"]
        if !status.hasPrefix("304") { lines.append("Content-Length: \(length)") }
        if closes { lines.append("Connection: close") }
        return lines.joined(separator: "\r\n") + "\r\n\r\n"
    }
}
