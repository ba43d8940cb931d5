// The part of a request's target that logs and reports may show.

import PikoMemory

/// Leaves out what may be secret.
public enum LoggedPath {
    /// A secret link's key follows this path as a fragment. Some mail filters encode the "#", and the key then travels in the path.
    private static let link: StaticString = "/.piko-link"

    /// The target up to its query, a parameter such as `;jsessionid=`, or a secret link's key.
    public static func range(in target: Span<UInt8>) -> Range<Int> {
        let query = firstIndex(of: UInt8(ascii: "?"), in: target, range: 0..<target.count)
        let end = firstIndex(of: UInt8(ascii: ";"), in: target, range: 0..<query)
        var escape = firstIndex(of: UInt8(ascii: "%"), in: target, range: 0..<end)
        while escape < end {
            let start = escape - link.utf8CodeUnitCount
            if start >= 0, equalsIgnoringCase(target, start..<escape, link) { return 0..<escape }
            escape = firstIndex(of: UInt8(ascii: "%"), in: target, range: escape + 1..<end)
        }
        return 0..<end
    }
}
