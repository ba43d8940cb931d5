// Keeps requests below the path of a service's URL, or of a route's `rewrite`. Pure.

internal import PikoMemory
internal import PikoText

public struct SharedPath: Sendable {
    private let prefix: String
    private let rewrite: OriginRewrite?

    public init(prefix: String, rewrite: OriginRewrite?) {
        self.prefix = prefix
        self.rewrite = rewrite
    }

    public func mayBeLeft(by head: Head, _ bytes: Span<UInt8>) -> Bool {
        let target = head.originTarget
        let end = firstIndex(of: UInt8(ascii: "?"), in: bytes, range: target)
        if PathClimb.isPossible(in: bytes.extracting(target.lowerBound..<end)) { return true }
        let hasDestination = equalsIgnoringCase(bytes, head.methodRange, "copy") || equalsIgnoringCase(bytes, head.methodRange, "move")
        return hasDestination && mayWriteOutside(head, bytes)
    }

    /// WebDAV names a second path in Destination. Only a rewritten one gets the prefix; any other must have it already.
    private func mayWriteOutside(_ head: Head, _ bytes: Span<UInt8>) -> Bool {
        let rewritten = rewrite?.edits(head, bytes)?.dropped ?? []
        for field in head.fields {
            guard equalsIgnoringCase(bytes, field.name, "destination") else { continue }
            if PathClimb.isPossible(in: bytes.extracting(field.value)) { return true }
            if rewritten.contains(field.name.lowerBound) { continue }
            if !contains(url: [UInt8](copying: bytes.extracting(field.value))) { return true }
        }
        return false
    }

    private func contains(url: [UInt8]) -> Bool {
        var path = url[...]
        if let scheme = ["http://", "https://"].first(where: { url.starts(with: $0.utf8) }) {
            path = path.dropFirst(scheme.utf8.count).drop { !"/?#\\".utf8.contains($0) }
        }
        return path.starts(with: "\(prefix)/".utf8)
    }
}
