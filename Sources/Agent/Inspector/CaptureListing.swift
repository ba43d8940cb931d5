// Answers a list or search request in small steps, because the inspector shares its thread with the traffic.

internal import PikoJSON
internal import PikoMemory
internal import PikoTelemetry

/// One page of captures, newest first.
final class CaptureListing {
    enum Form {
        case full, summaries, ids
    }

    /// Roughly how many bytes one step searches. Writing a byte of JSON counts 16 times.
    private static let stepBytes: Int = 524_288

    private let store: CaptureStore
    private let form: Form
    private let request: APIRequest
    private let search: TextSearch?
    private let endpoint: String?
    private let since: Int
    private let revision: Int
    private var nextID: Int
    private var remaining: Int
    private var items: ByteBuffer = ByteBuffer()

    init(_ store: CaptureStore, _ form: Form, _ request: APIRequest) throws(APIError) {
        self.store = store
        self.form = form
        self.request = request
        search = TextSearch(request.query["q"] ?? "")
        endpoint = request.query["tunnel_name"].flatMap { $0.isEmpty ? nil : $0 }
        revision = store.revision
        since = try request.number("since") ?? 0
        nextID = since >= revision ? 0 : min(try request.number("before") ?? .max, store.nextID) - 1
        remaining = try request.number("limit") ?? (form == .full ? 100 : CaptureStore.countMax)
    }

    /// Does some of the work. Returns the JSON document when it is complete.
    func step() -> [UInt8]? {
        var work: Int = 0
        while remaining > 0, let capture: Capture = store[nextID] {
            if items.count > (form == .full ? 2_097_152 : 524_288) { return document(hasMore: true) }
            if work > Self.stepBytes { return nil }
            nextID -= 1
            guard capture.revision > since, endpoint == nil || endpoint == capture.listener.endpoint else { continue }
            if form == .full, capture.kind == .tunnel { continue }
            if let search {
                work += capture.cost
                guard search.matches(capture) else { continue }
            }
            let before: Int = items.count
            if before > 0 { items.append(",") }
            json(capture).write(into: &items)
            work += 16 * (items.count - before)
            remaining -= 1
        }
        return document(hasMore: false)
    }

    private func json(_ capture: Capture) -> JSONValue {
        switch form {
        case .full: capture.fullJSON(revealsSecrets: request.revealsSecrets)
        case .summaries: capture.summaryJSON
        case .ids: .count(capture.id)
        }
    }

    private func document(hasMore: Bool) -> [UInt8] {
        let next: [String: String] = request.query.merging(["before": "\(nextID + 1)", "limit": "\(remaining)"]) { $1 }
        let envelope = JSONValue(fields: [
            "uri": .string(request.path), "next_page_uri": .text(hasMore ? "\(request.path)?\(URLQuery.text(next))" : nil),
            "revision": .count(revision), "oldest_id": .count(store.oldestID), "requests": .array([]),
        ])
        var bytes: [UInt8] = envelope.documentBytes
        bytes.insert(contentsOf: items.withSpan(0..<items.count) { [UInt8](copying: $0) }, at: bytes.count - "]}".count)
        return bytes
    }
}
