// Finds requests that circle between Piko and a service, with the CDN-Loop header of RFC 8586.
//
// Unlike section 2, we mark only requests that arrive with X-Forwarded-For. A circling request has that header from its second
// round on, and the headers of direct visitors stay as they are.

import PikoBase
import PikoMemory

/// Counts and marks a request's passes through Piko.
public enum CDNLoop {
    /// Services may call each other through Piko, so a few passes are no loop.
    private static let passesMax = 16
    /// All clusters use one name, so the header reveals no host.
    private static var pseudonym: StaticString { "piko" }

    /// Refuses a request that has used up its passes.
    public static func check(_ head: Head, _ bytes: Span<UInt8>) throws(HTTPError) {
        guard head.contains(.cdnLoop), passes(head, bytes) >= passesMax else { return }
        throw HTTPError(
            status: 508, reason: "loop detected", cause: .loopDetected,
            hint: "a service sends this request back to Piko; check its proxy target and the Host header that it sends")
    }

    private static func passes(_ head: Head, _ bytes: Span<UInt8>) -> Int {
        var count = 0
        for field in head.fields where field.known == .cdnLoop {
            var elements = ListElements(field.value)
            while let element = elements.next(bytes) {
                if equalsIgnoringCase(bytes, element, pseudonym) { count += 1 }
            }
        }
        return count
    }

    /// Writes all passes in one line, because many services forward only one line of each name.
    /// `dropped`: the fields that rules remove, by the offset of their names.
    static func addPass(_ head: Head, _ bytes: Span<UInt8>, without dropped: [Int], into output: inout ByteBuffer) {
        output.append("CDN-Loop: ")
        for field in head.fields where field.known == .cdnLoop && !field.value.isEmpty {
            if field.isConnectionNamed || dropped.contains(field.name.lowerBound) { continue }
            output.append(bytes.extracting(field.value))
            output.append(", ")
        }
        output.append(pseudonym)
        output.append("\r\n")
    }
}
