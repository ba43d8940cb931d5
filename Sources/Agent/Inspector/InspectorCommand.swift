// `piko agent requests` and `piko agent replay`.

internal import PikoConfig
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry

/// A command that talks to a running agent's inspector. Its methods return the exit status.
struct InspectorCommand {
    private let invocation: Invocation
    private let flags: [String: String]
    private let client: InspectorClient

    init(_ invocation: Invocation) throws(ProgramError) {
        self.invocation = invocation
        flags = Dictionary(invocation.flags.map { ($0.name, $0.value) }) { $1 }
        var config: InspectConfig = InspectConfig()
        if let text: String = flags["inspect.addr"] {
            let bare: String = String(text.dropFirst(text.hasPrefix("http://") ? 7 : 0).prefix { $0 != "/" })
            config.bindAddress = (try? BindAddress(settingText: bare)) ?? BindAddress(host: "", port: 0)
        }
        guard let address: SocketAddress = SocketAddress(address: config.host, port: config.bindAddress.port), address.port > 0 else {
            throw ProgramError("--inspect.addr: expected an IP address and port, such as 127.0.0.1:4041", status: 2)
        }
        client = try InspectorClient(address, password: flags["inspect.password"] ?? "")
    }

    func list() throws(ProgramError) -> Int32 {
        guard let limit: UInt32 = UInt32(flags["limit"] ?? "20") else {
            throw ProgramError("--limit: expected a number, such as 50", status: 2)
        }
        let follows: Bool = flags["follow"]?.lowercased() == "true"
        var query: [String: String] = ["limit": "\(limit)", "q": flags["search"] ?? ""]
        guard print("ID     " + RequestLine.heading) else { return 1 }
        while true {
            let (rows, revision): ([JSONValue], Int64) = try entries(query)
            for row in rows.reversed() where !follows || row["duration"] != .null {
                guard print(Self.line(row)) else { return 1 }
            }
            guard follows else { return 0 }
            query["limit"] = nil
            query["since"] = "\(revision)"
            client.pause()
        }
    }

    func replay() throws(ProgramError) -> Int32 {
        let started: JSONValue = try client.ask("/api/replays", edits())
        let id: UInt32 = UInt32(started["id"]?.string ?? "") ?? 0
        while let row: JSONValue = try entries(["before": "\(Int(id) + 1)", "limit": "1"]).rows.first {
            if row["duration"] != .null { return print(Self.line(row)) && row["error"] == .null ? 0 : 1 }
            client.pause()
        }
        throw ProgramError("the replay was sent, but the inspector dropped it before it ended; check the service's log")
    }

    private func edits() throws(ProgramError) -> JSONValue {
        var headers: [JSONValue] = []
        for flag in invocation.flags where flag.name == "header" {
            guard let header: HeaderLine = HeaderLine(ArraySlice(flag.value.utf8)) else {
                throw ProgramError("--header: expected 'Name: value'", status: 2)
            }
            headers.append(.array([.string(header.name), .string(header.value)]))
        }
        let edits = JSONValue(fields: [
            "id": .string(invocation.arguments[0]), "set_headers": .array(headers),
            "allow_truncated": .bool(flags["allow-truncated"]?.lowercased() == "true"),
            "sign": .bool(flags["sign"]?.lowercased() == "true"),
        ])
        guard let path: String = flags["body-file"] else { return edits }
        do {
            return edits.updating(fields: ["body": .string(try FileContents.read(path, bytesMax: 716_800).base64)])
        } catch {
            throw ProgramError("--body-file: \(error); name a readable file of at most 700 KiB")
        }
    }

    /// Reads all pages of a list.
    private func entries(_ query: [String: String]) throws(ProgramError) -> (rows: [JSONValue], revision: Int64) {
        var page: JSONValue = try client.ask("/api/entries?" + URLQuery.text(query))
        let revision: Int64 = page["revision"]?.integer ?? 0
        var rows: [JSONValue] = page["requests"]?.array ?? []
        while let next: String = page["next_page_uri"]?.string, rows.count < CaptureStore.countMax {
            page = try client.ask(next)
            rows += page["requests"]?.array ?? []
        }
        return (rows, revision)
    }

    private static func line(_ row: JSONValue) -> String {
        let notes: [String?] = [row["replay_of"]?.string.map { "replay of \($0)" }, row["error"]?.string]
        let line: RequestLine = RequestLine(
            timestamp: row["start"]?.string ?? "", method: row["method"]?.string ?? "", path: row["path"]?.string ?? "",
            status: Int(row["status_code"]?.integer ?? 0), duration: row["duration"]?.integer.map { .nanoseconds($0) },
            note: notes.compactMap { $0 }.joined(separator: "; "))
        return TerminalText.pad(row["id"]?.string ?? "", 6) + " " + line.text
    }

    private func print(_ line: String) -> Bool {
        let text: String = TerminalText.safe(line) + "\n"
        return InheritedOutput.write(descriptor: 1, bytes: text.utf8Span.span)
    }
}
