// What a request on the admin port proves about its sender. A worker can forge tokens, so it only passes admin keys on.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoMemory
import PikoServerSettings
import PikoWire

/// Reads credentials, and recognises requests from other sites' pages.
enum APIAccess {
    /// Field lines of every answer. Without CORS fields, no other site's page can read one.
    static let fields: StaticString =
        "Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\nCross-Origin-Resource-Policy: same-origin\r\n"

    /// The bearer token, if it has the form of an admin key.
    static func key(_ head: borrowing Head, _ bytes: Span<UInt8>) -> String? {
        let field: KnownHeader = head.contains(.xPikoAuthorization) ? .xPikoAuthorization : .authorization
        guard head.count(of: field) == 1, let place = head.firstValue(of: field) else { return nil }
        let value = bytes.extracting(place)
        guard let range = try? BearerToken.token(in: value), range.count <= 128 else { return nil }
        let token = String(decoding: [UInt8](copying: value.extracting(range)), as: UTF8.self)
        return token.hasPrefix(AdminKeyText.prefix) ? token : nil
    }

    /// The request without its body.
    static func call(_ head: borrowing Head, _ bytes: Span<UInt8>, from peer: PeerAddress, _ all: Authentications) throws(HTTPError)
        -> APICall
    {
        let method = head.method == .head ? Method.get : head.method
        let host = text(head.value(named: "host", in: bytes)) ?? ""
        // This matters behind a proxy that adds the key for people who have logged in.
        if method != .get, isFromOtherSite(head, bytes) {
            throw HTTPError(status: 403, reason: "a page of another site can't make changes")
        }
        var call = APICall(method: "\(method.name)", target: ReservedPath.text(bytes.extracting(head.originTarget)) ?? "")
        (call.key, call.client) = (key(head, bytes), peer.ip?.description ?? "")
        call.ifMatch = text(head.value(named: "if-match", in: bytes))
        call.ifNoneMatch = text(head.value(named: "if-none-match", in: bytes))
        if call.key == nil {
            let hasToken = try all.admin.authorise(head, bytes, endpoint: nil, all) != nil
            call.role = hasToken || isAddress(host) ? .reader : .visitor
        }
        if call.isHeadTooLarge { throw HTTPError(status: 414, reason: "the URL or a condition is too long") }
        return call
    }

    private static func text(_ value: [UInt8]?) -> String? { value.map { String(decoding: $0, as: UTF8.self) } }

    static func isFromOtherSite(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        let site = text(head.value(named: "sec-fetch-site", in: bytes))
        let origin = text(head.value(named: "origin", in: bytes))
        return isFromOtherSite(site: site, origin: origin, host: text(head.value(named: "host", in: bytes)) ?? "")
    }

    /// Browsers send Sec-Fetch-Site only to HTTPS and loopback. Programs send neither field.
    static func isFromOtherSite(site: String?, origin: String?, host: String) -> Bool {
        if let site { return site != "same-origin" && site != "none" }
        return origin.map { !["http://\(host)", "https://\(host)"].contains($0) } ?? false
    }

    /// Whether nobody's DNS records decide where this Host value leads.
    static func isAddress(_ host: String) -> Bool {
        let name = host.hasPrefix("[") ? host.dropFirst().prefix { $0 != "]" } : host.prefix { $0 != ":" }
        return name.lowercased() == "localhost" || IPAddress(text: String(name)) != nil
    }
}
