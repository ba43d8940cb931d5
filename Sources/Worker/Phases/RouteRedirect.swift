// The Location of a route with `redirect`. Pure.

import PikoMemory
import PikoText
import PikoWire

/// One route's target.
struct RouteRedirect: Sendable {
    /// The field's name and the target as it was written.
    private let start: [UInt8]
    /// Whether the target has a query or a fragment, so that nothing is appended.
    private let isComplete: Bool

    init(to target: String) {
        start = Array("Location: \(target)".utf8)
        isComplete = target.utf8.contains { "?#".utf8.contains($0) }
    }

    /// The field line for a request. `matchedBytes`: how much of its path the route covers.
    func line(for request: Head, _ bytes: Span<UInt8>, matchedBytes: Int) -> [UInt8] {
        var rest = isComplete ? 0..<0 : request.originTarget.dropFirst(matchedBytes)
        var line: [UInt8] = []
        line.reserveCapacity(start.count + rest.count + 3)
        line += start
        if !rest.isEmpty, bytes[rest.lowerBound] != UInt8(ascii: "?") {
            // Exactly one slash joins them, because browsers read "//name" and "/\name" as a host.
            while let first = rest.first, bytes[first] == RequestPath.slash || bytes[first] == UInt8(ascii: "\\") { rest.removeFirst() }
            if line.last != RequestPath.slash { line.append(RequestPath.slash) }
        }
        for index in rest { line.append(bytes[index]) }
        line.append(0x0d)
        line.append(0x0a)
        return line
    }
}
