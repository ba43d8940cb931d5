// The response to a request for a shared folder: a file, a part of it, a listing, a redirect or an error.

internal import Glibc
internal import PikoReactor
internal import PikoText
internal import PikoWire

/// One response.
struct FolderResponse {
    /// Reproducible builds give all files one time in 1970 or at the start of 1980. Such a time validates nothing.
    private static let fixedTimeMax: Int64 = 315_619_200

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
    init(_ files: SharedFiles, path raw: [UInt8], query: String, headers: [String: String]) {
        // Hidden, forbidden and missing files look alike.
        self.init("404 Not Found")
        guard let path = FolderPath(raw) else { return }
        do throws(SystemError) {
            try answer(path, query: query, headers, from: files)
        } catch {
            self = Self.isShortage(error) ? .busy : FolderResponse("404 Not Found")
        }
    }

    static var busy: FolderResponse { FolderResponse("503 Service Unavailable", ["Retry-After: 1"]) }

    private static func isShortage(_ error: SystemError) -> Bool { [EMFILE, ENFILE, ENOMEM].contains(error.code) }

    /// Throws only if the agent lacks the resources to find out.
    private static func find(_ segments: [String], in files: SharedFiles) throws(SystemError) -> ConfinedFolder.Entry? {
        do throws(SystemError) {
            return try files.open(segments)
        } catch {
            if isShortage(error) { throw error }
            return nil
        }
    }

    private mutating func answer(_ path: FolderPath, query: String, _ headers: [String: String], from files: SharedFiles)
        throws(SystemError)
    {
        func index(of folder: [String]) throws(SystemError) -> ConfinedFolder.Entry? {
            try Self.find(folder + ["index.html"], in: files).flatMap { $0.facts.isFolder ? nil : $0 }
        }
        let (entry, name) = (try Self.find(path.segments, in: files), files.fileName ?? path.segments.last ?? "")
        if let entry, !entry.facts.isFolder {
            if path.segments.isEmpty || !path.endsWithSlash { send(entry, name: name, headers) }
            if path.segments.isEmpty { fields.append("Content-Disposition: inline; filename*=UTF-8''\(PercentText.encode(name))") }
            return
        }
        let page = entry == nil ? nil : try index(of: path.segments)
        if files.isApplication, page == nil {
            if path.isPage(accept: headers["accept"]), let start = try index(of: []) { send(start, name: "index.html", headers) }
            fields.append("Vary: Accept")
        } else if entry != nil, !path.endsWithSlash {
            // A relative location can't lead to another host, and works behind a route that strips a prefix.
            self = FolderResponse("302 Found", ["Location: ./\(PercentText.encode(name))/\(query)"])
        } else if let page {
            send(page, name: "index.html", headers)
        } else if let entry, begin(Validators(), headers) {
            try list(entry, at: path.segments, in: files)
        }
    }

    /// Sets the status that the request's conditions lead to. Returns whether the content follows.
    private mutating func begin(_ validators: Validators, _ headers: [String: String]) -> Bool {
        let code = validators.status(headers)
        self = FolderResponse(code == 200 ? "200 OK" : code == 304 ? "304 Not Modified" : "412 Precondition Failed")
        if code != 412 { (fields, body) = (validators.fields, []) }
        return code == 200
    }

    private mutating func send(_ entry: ConfinedFolder.Entry, name: String, _ headers: [String: String]) {
        let facts = entry.facts
        let validators = Validators(
            tag: "\"\(String(FNV.hash64(facts.version.utf8), radix: 36))\"",
            modified: facts.modified > Self.fixedTimeMax ? facts.modified : nil)
        guard begin(validators, headers) else { return }
        let type = MediaType.of(name) { entry.read(at: 0, count: MediaType.sampleBytes) }
        fields += ["Content-Type: \(type)", "Accept-Ranges: bytes"]
        switch ByteRange(validators.permitsRange(headers["if-range"]) ? headers["range"] : nil, size: facts.size) {
        case .whole: file = (entry, 0..<facts.size)
        case .unsatisfiable: self = FolderResponse("416 Range Not Satisfiable", ["Content-Range: bytes */\(facts.size)"])
        case .part(let range):
            (status, file) = ("206 Partial Content", (entry, range))
            fields.append("Content-Range: bytes \(range.lowerBound)-\(range.upperBound - 1)/\(facts.size)")
        }
    }

    private mutating func list(_ entry: ConfinedFolder.Entry, at segments: [String], in files: SharedFiles) throws(SystemError) {
        var listing = FolderListing()
        let visible = try entry.names().filter { !FolderPath.isHidden(segments + [$0]) }
        for name in visible.prefix(FolderListing.entriesMax) {
            if let facts = entry.describe(child: name) ?? (try? files.open(segments + [name]))?.facts { listing.add(name, facts) }
        }
        body = Array(listing.page(at: segments, omitted: visible.count - FolderListing.entriesMax).utf8)
        fields = ["Content-Type: text/html; charset=utf-8", "Content-Security-Policy: \(OwnPage.securityPolicy)"]
    }

    /// The status line and the header fields. Files change while they are shared, so browsers must ask again each time.
    func head(closes: Bool) -> String {
        let length = file.map { $0.range.upperBound - $0.range.lowerBound } ?? UInt64(body.count)
        var lines = ["HTTP/1.1 \(status)"] + fields + ["Cache-Control: no-cache", "X-Content-Type-Options: nosniff"]
        if !status.hasPrefix("304") { lines.append("Content-Length: \(length)") }
        lines.append("Date: \(Validators.date(Int64(SystemClock.unixNanoseconds / 1_000_000_000)))")
        if closes { lines.append("Connection: close") }
        return lines.joined(separator: "\r\n") + "\r\n\r\n"
    }
}
