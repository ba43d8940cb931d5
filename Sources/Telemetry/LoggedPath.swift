// The part of a request's target that logs and reports may show.

import PikoMemory

/// Leaves out what may be secret.
public enum LoggedPath {
    /// A secret link's key follows this path as a fragment. Some mail filters encode the "#", and the key then travels in the path.
    private static let link: StaticString = "/.piko-link"

    /// The target up to its query, a parameter such as `;jsessionid=`, or a secret link's key.
    public static func range(in target: Span<UInt8>) -> Range<Int> {
        var next = 0
        while true {
            let end = endOfPlainPath(in: target, from: next, to: target.count)
            guard end < target.count, target[end] == UInt8(ascii: "%") else { return 0..<end }
            let start = end - link.utf8CodeUnitCount
            if start >= 0, equalsIgnoringCase(target, start..<end, link) { return 0..<end }
            next = end + 1
        }
    }
}
