// The headers of most requests and responses, and those that only sound secret. A log neither judges nor respells their names.

import PikoMemory

/// A header whose name is known.
struct CommonHeader {
    /// As the log spells it.
    let name: StaticString
    let content: HeaderContent
}

extension CommonHeader {
    @inline(always)
    init?(_ name: Span<UInt8>) {
        let token = FoldedToken(name, 0..<name.count)
        var found: CommonHeader?
        @inline(__always) func match(_ literal: StaticString, _ content: HeaderContent = .harmless) {
            if found == nil, token == FoldedToken(literal) { found = CommonHeader(name: literal, content: content) }
        }
        switch name.count {
        case 4:
            match("Host")
            match("Date")
            match("Etag")
            match("Vary")
        case 6:
            match("Accept")
            match("Server")
            match("Origin")
            match("Cookie", .credential)
        case 7:
            match("Referer", .url)
        case 8:
            match("Priority")
            match("Location", .url)
        case 9:
            match("Sec-Ch-Ua")
            match("Forwarded", .unknown)
        case 10:
            match("User-Agent")
            match("Connection")
            match("Keep-Alive")
            match("Set-Cookie", .credential)
        case 11:
            match("Traceparent")
        case 12:
            match("Content-Type")
            match("X-Request-Id")
        case 13:
            match("Cache-Control")
            match("Last-Modified")
            match("Accept-Ranges")
            match("If-None-Match")
            match("Authorization", .credential)
        case 14:
            match("Content-Length")
            match("Sec-Fetch-Dest")
            match("Sec-Fetch-Mode")
            match("Sec-Fetch-Site")
            match("X-Piko-Forward", .unknown)
            match("Sec-Fetch-User", .unknown)
        case 15:
            match("Accept-Encoding")
            match("Accept-Language")
            match("X-Forwarded-For")
            match("X-Piko-Endpoint")
            match("Idempotency-Key")
        case 16:
            match("Content-Encoding")
            match("X-Forwarded-Host")
            match("Sec-Ch-Ua-Mobile")
        case 17:
            match("X-Forwarded-Proto")
            match("Transfer-Encoding")
            match("Sec-Websocket-Key")
            match("If-Modified-Since", .unknown)
        case 18:
            match("Sec-Ch-Ua-Platform")
        // A token covers only 24 bytes.
        case 25 where equalsIgnoringCase(name, 0..<25, "upgrade-insecure-requests"):
            match("Upgrade-Insecure-Requests")
        case 32 where equalsIgnoringCase(name, 0..<32, "access-control-allow-credentials"):
            match("Access-Control-Allow-Credentials")
        default:
            break
        }
        guard let found else { return nil }
        self = found
    }
}
