// The parts of a URL that logs may show: no user or password, and a path as `LoggedPath` cuts it.

import PikoMemory

/// Where those parts lie in a URL or a relative reference.
struct LoggedURL {
    /// The user, the password and their "@". Empty if there are none.
    private let user: Range<Int>
    private let end: Int

    init(_ url: Span<UInt8>) {
        // A password may contain a semicolon, so the user is found before the path is cut.
        user = Self.user(in: url)
        let rest = url.extracting(droppingFirst: user.upperBound)
        end = user.upperBound + firstIndex(of: UInt8(ascii: "#"), in: rest, range: LoggedPath.range(in: rest))
    }

    /// How many bytes from the start are shown. Nil if a part between them is left out.
    var prefixCount: Int? { user.isEmpty ? end : nil }

    /// Calls `body` with the text to log. Only a URL with a user is copied.
    static func withText<Result>(of url: Span<UInt8>, _ body: (Span<UInt8>) -> Result) -> Result {
        let parts = LoggedURL(url)
        if let count = parts.prefixCount { return body(url.extracting(first: count)) }
        let scheme = [UInt8](copying: url.extracting(first: parts.user.lowerBound))
        let text = scheme + [UInt8](copying: url.extracting(parts.user.upperBound..<parts.end))
        return body(text.span)
    }

    private static func user(in url: Span<UInt8>) -> Range<Int> {
        let none = 0..<0
        guard firstIndex(of: UInt8(ascii: "@"), in: url, range: url.indices) < url.count else { return none }
        let query = firstIndex(of: UInt8(ascii: "?"), in: url, range: url.indices)
        let pathEnd = firstIndex(of: UInt8(ascii: "#"), in: url, range: 0..<query)
        let slash = firstIndex(of: UInt8(ascii: "/"), in: url, range: 0..<pathEnd)
        guard slash + 1 < pathEnd, url[slash + 1] == UInt8(ascii: "/") else { return none }
        // Such a slash belongs to a parameter of a relative path.
        guard firstIndex(of: UInt8(ascii: ";"), in: url, range: 0..<slash) == slash else { return none }
        let start = slash + 2
        let hostEnd = firstIndex(of: UInt8(ascii: "/"), in: url, range: start..<pathEnd)
        for index in (start..<hostEnd).reversed() where url[index] == UInt8(ascii: "@") { return start..<index + 1 }
        return none
    }
}
