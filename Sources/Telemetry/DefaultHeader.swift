// The only headers that an access log holds by default. Applications put credentials under any name, so no list of secret ones is complete.

import PikoMemory

/// A header of that list.
struct DefaultHeader {
    /// As the log spells it.
    let name: StaticString
    let content: HeaderContent
}

extension DefaultHeader {
    @inline(always)
    init?(_ name: Span<UInt8>) {
        let token = FoldedToken(name, 0..<name.count)
        var found: DefaultHeader?
        @inline(__always) func match(_ literal: StaticString, _ content: HeaderContent = .harmless) {
            if found == nil, token == FoldedToken(literal) { found = DefaultHeader(name: literal, content: content) }
        }
        switch name.count {
        case 5:
            match("Range")
        case 6:
            match("Origin", .url)
        case 7:
            match("Referer", .url)
            match("Upgrade")
        case 8:
            match("Location", .url)
        case 9:
            match("X-Real-Ip")
        case 10:
            match("User-Agent")
        case 11:
            match("Grpc-Status")
        case 12:
            match("Content-Type")
        case 14:
            match("Content-Length")
        case 15:
            match("X-Forwarded-For")
        default:
            break
        }
        guard let found else { return nil }
        self = found
    }
}
