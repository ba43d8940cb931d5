// Keeps a copy of one kind of object by listing and then watching. Pure: responses go in, and the next request comes out.
//
//   list, page by page ──complete──► watch ──ends on time──► watch again from the last version
//          ▲                           │
//          └──── any failure, after a pause
//
// A list after every failure also covers an expired version, and an API that was restored from a backup. The copy is replaced only by a
// complete list, so the controller keeps serving while the API is away.

internal import PikoBase
internal import PikoJSON
internal import PikoTelemetry
internal import PikoText

/// The state of one list and watch.
struct WatchMachine<Object: ClusterObject> {
    private enum Phase {
        /// The objects so far, and the token of the next page.
        case listing([ObjectKey: Object], token: String)
        case watching(version: String)
    }

    static var pageSizeMax: Int { Object.pageSize }
    private static var pauseFirst: Duration { .milliseconds(200) }
    private static var pauseMax: Duration { .seconds(5) }

    private(set) var objects: [ObjectKey: Object] = [:]
    /// Whether `objects` can be used: a list has completed, or the API has refused one. One forbidden namespace must not stop the others.
    private(set) var isSettled = false
    /// Whether the objects are optional, and the API has never given them.
    private(set) var isWithheld = false
    /// Whether `objects` is current.
    var isWatching: Bool { if case .watching = phase { true } else { false } }

    private let path: String
    private let className: String
    private let watchTimeout: Duration
    private var phase = Phase.listing([:], token: "")
    private var pageSize = Self.pageSizeMax
    private var pause = Self.pauseFirst
    /// The start of a line whose end has not arrived.
    private var line: [UInt8] = []
    private var hasChanges = false

    /// A `namespace` of nil stands for the whole cluster.
    init(namespace: String?, className: String, watchTimeout: Duration) {
        let selector = Object.labelSelector.isEmpty ? "" : "labelSelector=\(PercentText.encode(Object.labelSelector))&"
        path = "\(Object.kind.path(in: namespace))?\(selector)"
        self.className = className
        self.watchTimeout = watchTimeout
    }

    /// The request to send now.
    var request: APIRequest {
        switch phase {
        case .listing(_, let token):
            return APIRequest(target: "\(path)limit=\(pageSize)" + (token.isEmpty ? "" : "&continue=\(PercentText.encode(token))"))
        case .watching(let version):
            // The API ends the watch on time. If that end does not arrive, the network has dropped the connection.
            return APIRequest(
                target:
                    "\(path)watch=1&allowWatchBookmarks=true&timeoutSeconds=\(watchTimeout.components.seconds)&resourceVersion=\(PercentText.encode(version))",
                timeout: watchTimeout + min(watchTimeout, .seconds(5)))
        }
    }

    /// Whether `objects`, `isSettled` or `isWatching` may have changed since the last call.
    mutating func takeChanges() -> Bool {
        defer { hasChanges = false }
        return hasChanges
    }

    /// Takes one page of the list.
    mutating func listed(_ body: [UInt8]) throws(APIFailure) {
        guard case .listing(var found, _) = phase else { return }
        phase = .listing([:], token: "")
        let page = try APIDocument.parse(body)
        guard let version = page["metadata"]?["resourceVersion"]?.string else { throw APIFailure("the answer is not a list") }
        for item in page.items("items") {
            if let metadata = Metadata(Object.kind, item) { found[metadata.key] = Object(metadata, item, className: className) }
        }
        if let token = page["metadata"]?["continue"]?.string, !token.isEmpty {
            phase = .listing(found, token: token)
            return
        }
        hasChanges = true
        objects = found
        isSettled = true
        isWithheld = false
        phase = .watching(version: version)
    }

    /// Takes the next bytes of the watch.
    mutating func watched(_ bytes: [UInt8]) throws(APIFailure) {
        var rest = bytes[...]
        while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
            let complete = line + rest[..<end]
            line = []
            rest = rest[(end + 1)...]
            if !complete.isEmpty { try apply(try APIDocument.parse(complete)) }
        }
        line += rest
        if line.count > APIDocument.bytesMax { throw .tooLarge }
    }

    /// The watch ended in good order after `time`. Returns the pause before the next request.
    mutating func ended(after time: Duration) -> Duration {
        line = []
        // A proxy that ends each watch at once must not cause a busy loop.
        guard time >= .milliseconds(900) else { return nextPause() }
        pause = Self.pauseFirst
        return .zero
    }

    /// The request failed after `time`. Returns the pause before the next request.
    mutating func failed(_ failure: APIFailure, after time: Duration) -> Duration {
        if failure == .tooLarge { pageSize = max(1, pageSize / 4) }
        if failure.status == 403, !isSettled { (isSettled, hasChanges, isWithheld) = (true, true, Object.isOptional) }
        if isWatching { hasChanges = true }
        if isWatching, time > Self.pauseMax { pause = Self.pauseFirst }
        line = []
        phase = .listing([:], token: "")
        return isWithheld ? watchTimeout : nextPause()
    }

    private mutating func nextPause() -> Duration {
        defer { pause = min(pause * 2, Self.pauseMax) }
        return pause
    }

    private mutating func apply(_ event: JSONValue) throws(APIFailure) {
        guard let type = event["type"]?.string, let object = event["object"] else {
            throw APIFailure("the watch sent a line that is not an event")
        }
        // An expired version arrives here, in a response with status 200.
        if type == "ERROR" { throw APIFailure(status: Int(object["code"]?.integer ?? 500), answer: object) }
        if let version = object["metadata"]?["resourceVersion"]?.string { phase = .watching(version: version) }
        guard type != "BOOKMARK", let metadata = Metadata(Object.kind, object) else { return }
        objects[metadata.key] = type == "DELETED" ? nil : Object(metadata, object, className: className)
        hasChanges = true
    }
}
