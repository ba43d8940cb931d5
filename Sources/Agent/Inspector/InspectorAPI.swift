// The routes of the inspector's port.

internal import PikoBase
internal import PikoCAssets
internal import PikoConfig
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry

/// Answers authorized requests.
final class InspectorAPI {
    enum Answer {
        case empty
        case json(JSONValue)
        case listing(CaptureListing)
        case file([UInt8], type: StaticString)
    }

    private static let replaysMax: Int = 16
    private static let script: StaticString = "text/javascript; charset=utf-8"
    private static let style: StaticString = "text/css; charset=utf-8"
    private static let files: [String: (number: Int32, type: StaticString)] = [
        "/": (CASSETS_INSPECTOR_HTML, "text/html; charset=utf-8"), "/icon.svg": (CASSETS_ICON_SVG, "image/svg+xml"),
        "/style.css": (CASSETS_INSPECTOR_CSS, style), "/app.js": (CASSETS_INSPECTOR_APP_JS, script),
        "/list.js": (CASSETS_INSPECTOR_LIST_JS, script), "/detail.js": (CASSETS_INSPECTOR_DETAIL_JS, script),
        "/decode.js": (CASSETS_INSPECTOR_DECODE_JS, script), "/convert.js": (CASSETS_INSPECTOR_CONVERT_JS, script),
    ]

    let store: CaptureStore
    let token: String = Random.bytes(24).base64
    /// Connections and requests that were rejected by a limit or an access rule.
    var refusedCount: Int = 0
    private let loop: Loop
    private let listeners: () -> [ListenerWatch]
    private var replayCount: Int = 0

    init(_ loop: Loop, listeners: @escaping () -> [ListenerWatch]) {
        self.loop = loop
        self.listeners = listeners
        store = CaptureStore(now: { loop.now }, unixNanoseconds: { SystemClock.unixNanoseconds })
    }

    func answer(_ request: APIRequest) throws(APIError) -> Answer {
        let requests: String = "/api/requests/http"
        switch (request.method, request.path) {
        case ("GET", "/api/session"): return .json(JSONValue(fields: ["token": .string(token), "ask_for_gzip": .bool(store.asksForGzip)]))
        case ("POST", "/api/settings"):
            guard case .bool(let isOn)? = try request.json()["ask_for_gzip"] else {
                throw APIError(400, "ask_for_gzip must be true or false")
            }
            store.asksForGzip = isOn
            return .empty
        case ("GET", "/api/status"): return .json(status)
        case ("GET", "/api/tunnels"):
            return .json(JSONValue(fields: ["tunnels": .array(listeners().map(Self.json)), "uri": .string(request.path)]))
        case ("GET", requests): return .listing(try CaptureListing(store, .full, request))
        case ("GET", "/api/entries"): return .listing(try CaptureListing(store, .summaries, request))
        case ("GET", "/api/matches"): return .listing(try CaptureListing(store, .ids, request))
        case ("GET", let path) where path.hasPrefix(requests + "/"):
            return .json(try find(String(path.dropFirst(requests.count + 1))).fullJSON(revealsSecrets: request.revealsSecrets))
        case ("POST", requests), ("POST", "/api/replays"):
            let id: Int = try replay(request.json())
            return request.path == requests ? .empty : .json(JSONValue(fields: ["id": .string("\(id)")]))
        case ("POST", "/api/entries"):
            let entry: JSONValue = try request.json()
            return .json(try store.addImported(entry, listener: listener(named: entry["tunnel_name"]?.string)).summaryJSON)
        case ("DELETE", requests):
            store.removeAll()
            return .empty
        default:
            guard request.method == "GET", let file = Self.files[request.path] else {
                throw APIError(404, "no such route; try GET /api/requests/http")
            }
            return .file((0..<cassets_inspector_length(file.number)).map { cassets_inspector_byte(file.number, $0) }, type: file.type)
        }
    }

    private func find(_ id: String) throws(APIError) -> Capture {
        guard let capture: Capture = Int(id).flatMap({ store[$0] }) else {
            throw APIError(404, "no request has this ID, or it was dropped; list the IDs with piko agent requests")
        }
        return capture
    }

    private func listener(named name: String?, preferring preferred: ListenerWatch? = nil) throws(APIError) -> ListenerWatch {
        let candidates: [ListenerWatch] = listeners().filter { $0.store != nil && $0.endpoint == name ?? $0.endpoint }
        guard let found: ListenerWatch = candidates.first(where: { $0 === preferred }) ?? candidates.first else {
            throw APIError(404, "no inspected listener serves this endpoint; choose a tunnel_name from /api/tunnels")
        }
        return found
    }

    /// Starts a replay and returns the ID of its capture.
    private func replay(_ edits: JSONValue) throws(APIError) -> Int {
        guard let id: String = edits["id"]?.string ?? edits["id"]?.integer.map({ "\($0)" }) else { throw APIError(400, "id is missing") }
        let original: Capture = try find(id)
        let name: String = edits["tunnel_name"]?.string ?? ""
        let target: ListenerWatch = try listener(named: name.isEmpty ? original.listener.endpoint : name, preferring: original.listener)
        guard original.kind != .tunnel, let service: HTTPService = target.service else {
            throw APIError(409, "this entry is not a request")
        }
        let signer: WebhookSignature? = service.settings.webhooks?.signature
        // Anybody may have sent it, and a signature would make the service trust it.
        guard signer == nil || original.isVerified && original.listener.endpoint == target.endpoint || edits["sign"] == .bool(true) else {
            throw APIError(409, "this request had no valid signature; sign it only if you trust it (--sign)")
        }
        let bytes: [UInt8] = try ReplayRequest.bytes(of: original.request, id: original.id, edits: edits, signer: signer)
        guard replayCount < Self.replaysMax else { throw APIError(429, "\(Self.replaysMax) replays are running; wait for one to finish") }
        replayCount += 1
        let replayID: Int = store.nextID
        Replay(of: original) { self.replayCount -= 1 }.send(bytes, to: service, loop: loop)
        store[replayID]?.replayOf = original.id
        return replayID
    }

    private var status: JSONValue {
        JSONValue(fields: [
            "status": .string(listeners().allSatisfy { $0.isConnected() } ? "online" : "reconnecting"), "uri": .string("/api/status"),
            "agent_version": .string("\(BuildInfo.version)"), "captured": .count(store.count), "captured_bytes": .count(store.bytes),
            "max_bytes": .count(store.bytesMax), "evicted": .count(store.evictedCount), "refused": .count(refusedCount),
            "running_replays": .count(replayCount), "ask_for_gzip": .bool(store.asksForGzip),
        ])
    }

    private static func json(_ listener: ListenerWatch) -> JSONValue {
        let scheme: String = listener.publicURL?.hasPrefix("https") == true ? "https" : "http"
        return JSONValue(fields: [
            "name": .string(listener.endpoint), "public_url": .string(listener.publicURL ?? ""),
            "proto": .string(listener.isHTTP ? scheme : listener.isUDP ? "udp" : "tcp"), "connected": .bool(listener.isConnected()),
            "server": .string(listener.server),
            "config": JSONValue(fields: [
                "addr": .string(listener.target), "inspect": .bool(listener.store != nil),
                "host_header": .string(listener.service?.settings.hostHeader ?? ""),
                "http_version": .string(listener.service?.settings.version.rawValue ?? ""),
                "tls": JSONValue(fields: [
                    "cert": .string(listener.tls.certificate), "key": .string(listener.tls.key),
                    "root_cas": .string(listener.tls.rootAuthorities), "insecure_skip_verify": .bool(listener.tls.skipsVerification),
                ]),
            ]),
        ])
    }
}
