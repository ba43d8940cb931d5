// What a request says about the browser that sent it.

import PikoConfig
import PikoMemory
import PikoText
import PikoWire

/// Reads those fields.
enum BrowserRequest {
    /// Whether a person waits for a page, and so can follow a redirect to a provider.
    static func isPageLoad(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        head.method == .get && !head.upgradePresent && ErrorPage.isWanted(head, bytes)
    }

    /// Whether the request could change something, or read a stream, on behalf of another origin's page. `SameSite` doesn't prevent
    /// that, because sibling hosts are the same site.
    static func isForgeable(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        (head.upgradePresent || head.method != .get && head.method != .head && head.method != .options) && isCrossOrigin(head, bytes)
    }

    /// Requests without either field don't come from a page.
    static func isCrossOrigin(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        for field in head.fields where equalsIgnoringCase(bytes, field.name, "sec-fetch-site") {
            return !equals(bytes, field.value, "same-origin") && !equals(bytes, field.value, "none")
        }
        guard let origin = head.firstValue(of: .origin) else { return false }
        return head.count(of: .origin) > 1 || text(bytes, origin).lowercased() != "https://\(authority(head, bytes))"
    }

    /// The URL of the page that sent the request, if it is on the same host.
    static func ownReferrer(_ head: borrowing Head, _ bytes: Span<UInt8>) -> String? {
        for field in head.fields where equalsIgnoringCase(bytes, field.name, "referer") && field.value.count <= 4_096 {
            let url = text(bytes, field.value)
            if url.utf8.starts(with: "https://\(authority(head, bytes))/".utf8) { return url }
        }
        return nil
    }

    /// The host in lower case, with its port unless that is 443.
    static func authority(_ head: borrowing Head, _ bytes: Span<UInt8>) -> String {
        let whole = head.hostRange.map { text(bytes, $0).lowercased() } ?? ""
        return whole.hasSuffix(":443") ? String(whole.dropLast(4)) : whole
    }

    /// Whether the host's name is `name`, which is in lower case.
    static func hasHost(_ name: [UInt8], _ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        guard let host = head.hostRange, host.count >= name.count else { return false }
        guard ASCII.equalIgnoringCase(bytes.extracting(host.prefix(name.count)), name.span) else { return false }
        var rest = host.dropFirst(name.count)
        if let first = rest.first, bytes[first] == UInt8(ascii: ".") { rest = rest.dropFirst() }
        return rest.isEmpty || bytes[rest.lowerBound] == UInt8(ascii: ":")
    }

    /// The query's parameters. A repeated one is left out, because it could be read in two ways.
    static func query(_ head: borrowing Head, _ bytes: Span<UInt8>) -> [String: String] {
        let target = [UInt8](copying: bytes.extracting(head.originTarget.prefix(32_768)))
        let pairs = target.drop { $0 != UInt8(ascii: "?") }.dropFirst().split(separator: UInt8(ascii: "&")).prefix(32).map { pair in
            let name = pair.prefix { $0 != UInt8(ascii: "=") }
            return (
                String(decoding: name, as: UTF8.self), PercentText.decode(String(decoding: pair.dropFirst(name.count + 1), as: UTF8.self))
            )
        }
        return Dictionary(pairs) { _, _ in nil }.compactMapValues { $0 }
    }

    static func text(_ bytes: Span<UInt8>, _ range: Range<Int>) -> String {
        String(decoding: [UInt8](copying: bytes.extracting(range)), as: UTF8.self)
    }
}
