// The inspector's memory: the latest captures, bounded by count and by bytes.

internal import PikoBase

/// A ring of captures with consecutive IDs.
final class CaptureStore {
    static let countMax: Int = 10_000

    let now: () -> Instant
    private let unixNanoseconds: () -> UInt64
    var bodyBytesMax: Int = 0
    var bytesMax: Int = 0
    /// Whether inspected requests stop offering encodings that the page can't decode.
    var asksForGzip: Bool = false
    private var ring: [Capture?] = Array(repeating: nil, count: countMax)
    private(set) var oldestID: Int = 1
    private(set) var nextID: Int = 1
    private(set) var bytes: Int = 0
    /// Increases with every change, so that readers can ask for changes only.
    private(set) var revision: Int = 0
    /// Captures that were dropped to stay within the limits.
    private(set) var evictedCount: Int = 0

    init(now: @escaping () -> Instant, unixNanoseconds: @escaping () -> UInt64) {
        self.now = now
        self.unixNanoseconds = unixNanoseconds
    }

    var count: Int { nextID - oldestID }

    subscript(id: Int) -> Capture? { id >= oldestID && id < nextID ? ring[id % Self.countMax] : nil }

    func add(_ kind: Capture.Kind, listener: ListenerWatch) -> Capture {
        if count == Self.countMax { evict() }
        let capture: Capture = Capture(id: nextID, kind: kind, listener: listener, store: self)
        capture.unixNanoseconds = unixNanoseconds()
        ring[nextID % Self.countMax] = capture
        nextID += 1
        changed(capture, by: Capture.overheadBytes)
        return capture
    }

    func addFailure(_ text: String, listener: ListenerWatch) {
        let capture: Capture = add(.tunnel, listener: listener)
        capture.error = text
        capture.duration = .zero
        changed(capture, by: text.utf8.count)
    }

    /// Records that the capture has changed and grown by this many bytes.
    func changed(_ capture: Capture, by growth: Int) {
        revision += 1
        capture.revision = revision
        capture.cost += growth
        bytes += growth
        while bytes > bytesMax, count > 0 { evict() }
    }

    func removeAll() { while count > 0 { removeOldest() } }

    private func evict() {
        evictedCount += 1
        removeOldest()
    }

    private func removeOldest() {
        let capture: Capture? = ring[oldestID % Self.countMax].take()
        oldestID += 1
        bytes -= capture?.cost ?? 0
        capture?.release()
    }
}
