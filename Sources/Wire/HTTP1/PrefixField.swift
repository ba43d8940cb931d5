// What a route has stripped from a request's path. An agent needs it to map the path of its service's URL in one step:
//
//     x-piko-prefix: /api/     the path went on after /api
//     x-piko-prefix: /api      the path was exactly /api
//
// No hop passes that field on as it came, and a worker believes it only from its own kind.

import PikoMemory
import PikoText

/// Reads and writes that field.
public struct PrefixField {
    /// A route's longest path, with each byte escaped.
    private static let bytesMax = 3 * 1_024 + 1

    /// Without a final slash.
    let prefix: [UInt8]
    /// Whether the visitor's path was only the prefix.
    let isWholePath: Bool

    /// Nil unless the request names a plain path. A server that doesn't know the field passes on a visitor's.
    init?(_ request: Head, _ bytes: Span<UInt8>) {
        guard let range = request.firstValue(of: .xPikoPrefix), range.count <= Self.bytesMax else { return nil }
        let value = [UInt8](copying: bytes.extracting(range))
        let endsInSlash = value.last == RequestPath.slash
        prefix = endsInSlash ? Array(value.dropLast()) : value
        isWholePath = !endsInSlash && equals(bytes, request.path(in: bytes), "/")
        guard Self.isPlain(prefix) else { return nil }
    }

    /// The field line for the next hop; empty if nothing was stripped. `isFromOurs`: a sibling or node sent the request.
    public static func line(_ routed: RoutedRequest?, _ request: Head, _ bytes: Span<UInt8>, isFromOurs: Bool) -> [UInt8] {
        let value: Range<Int>
        if let count = routed?.strippedBytes, count > 0 {
            value = request.path(in: bytes).prefix(count + 1)
        } else if isFromOurs, let stated = request.firstValue(of: .xPikoPrefix) {
            value = stated
        } else {
            return []
        }
        return Array("x-piko-prefix: ".utf8) + [UInt8](copying: bytes.extracting(value)) + [0x0d, 0x0a]
    }

    /// Whether the path can go into a redirect or a cookie without changing what surrounds it.
    private static func isPlain(_ path: [UInt8]) -> Bool {
        guard path.first == RequestPath.slash else { return false }
        guard path.allSatisfy({ $0 > 0x20 && $0 != 0x7f && !"\\;?#=,".utf8.contains($0) }) else { return false }
        let segments = path.dropFirst().split(separator: RequestPath.slash, omittingEmptySubsequences: false)
        return !segments.contains { $0.isEmpty || $0.elementsEqual(".".utf8) || $0.elementsEqual("..".utf8) }
    }
}
