// Development servers compare Origin and Referer with Host. If a service gets its own address as Host, then requests from the endpoint's
// own pages must name that address too. Other sites' origins stay, so the service can still refuse forged requests. Pure.

import PikoMemory

/// Moves requests from the public origin to the service's.
public struct OriginRewrite: Sendable {
    private let origin: String
    private let forwarding: String
    private let pathPrefix: String

    /// `host`: what the service gets as Host. `isSecure`: the service uses TLS.
    public init(host: String, isSecure: Bool, pathPrefix: String = "") {
        self.pathPrefix = pathPrefix
        let scheme = isSecure ? "https" : "http"
        origin = "\(scheme)://\(host)"
        forwarding = "X-Forwarded-Host: \(host)\r\nX-Forwarded-Proto: \(scheme)\r\n"
    }

    /// Whether the request's Origin is that of the endpoint's own pages.
    public static func isSameOrigin(_ head: Head, _ bytes: Span<UInt8>) -> Bool { ownPath(in: .origin, head, bytes)?.isEmpty == true }

    /// Nil if nothing changes.
    public func edits(_ head: Head, _ bytes: Span<UInt8>) -> FieldEdits? {
        var edits = FieldEdits()
        var replaced: [KnownHeader] = []
        if Self.isSameOrigin(head, bytes) {
            // Next.js and Rails build the expected origin from the forwarding headers. Other requests keep them, for absolute links.
            replaced = [.origin, .xForwardedHost, .xForwardedProto, .forwarded]
            edits.added += "Origin: \(origin)\r\n\(forwarding)".utf8
        }
        if let path = Self.ownPath(in: .referer, head, bytes) {
            replaced.append(.referer)
            edits.added += "Referer: \(origin)".utf8
            edits.added += [UInt8](copying: bytes.extracting(path)) + [0x0d, 0x0a]
        }
        for field in head.fields {
            if replaced.contains(field.known) { edits.dropped.append(field.name.lowerBound) }
            // WebDAV servers refuse to copy or move a file to another host (RFC 4918 section 9.8.5).
            guard equalsIgnoringCase(bytes, field.name, "destination"), let path = Self.ownPath(at: field.value, head, bytes) else {
                continue
            }
            edits.dropped.append(field.name.lowerBound)
            edits.added += "Destination: \(origin)\(pathPrefix)".utf8
            edits.added += [UInt8](copying: bytes.extracting(path)) + [0x0d, 0x0a]
        }
        return edits.dropped.isEmpty ? nil : edits
    }

    /// What follows the origin in the field's URL. Nil unless that is the origin which the client asked for.
    private static func ownPath(in field: KnownHeader, _ head: Head, _ bytes: Span<UInt8>) -> Range<Int>? {
        guard head.count(of: field) == 1, let range = head.firstValue(of: field) else { return nil }
        return ownPath(at: range, head, bytes)
    }

    private static func ownPath(at range: Range<Int>, _ head: Head, _ bytes: Span<UInt8>) -> Range<Int>? {
        guard let host = head.hostRange, let url = AbsoluteURL(bytes.extracting(range)), let isSecure = url.isSecure,
            url.names(bytes.extracting(host), in: bytes.extracting(range))
        else { return nil }
        // A page without TLS must not pass for the site with TLS. The reverse is normal behind a balancer that ends TLS.
        if !isSecure, head.isForwardedHTTPS(bytes) { return nil }
        return range.dropFirst(url.authority.upperBound)
    }
}
