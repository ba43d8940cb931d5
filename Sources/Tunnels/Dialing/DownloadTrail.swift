// The redirects that a download of an update may follow. A digest protects the bytes, but the host must not steer a device into its own
// network. Devices and `piko fleet update` share this rule. Pure.

package import PikoBase
package import PikoConfig
internal import PikoReactor
internal import PikoText
package import PikoWire

/// The way from a signed URL to the server that has the file.
package struct DownloadTrail {
    /// Why a redirect is not followed. It never quotes the target, whose query may be a credential.
    package struct Refusal: Error, Equatable {
        package let reason: String
    }

    /// Where the next request goes.
    package private(set) var url: FetchURL
    /// Set once a host on the internet has redirected. The caller must pass it to its `Dialer`.
    package private(set) var isPublicOnly = false
    package private(set) var redirects = 0

    package static let headBytesMax = 65_536
    package static let noRanges = "the server does not answer requests for ranges; serve the folder with piko http or nginx"
    static let leadsInside = "a public host redirects to a private address; sign a URL that leads there directly"
    private static let redirectsMax = 3

    package init(_ signed: FetchURL) { url = signed }

    package static func isRedirect(_ status: Int) -> Bool { [301, 302, 303, 307, 308].contains(status) }

    /// `sender`: the address that has answered. Nil behind a proxy, where only a literal address counts as private.
    package mutating func follow(_ location: String?, from sender: IPAddress?) throws(Refusal) {
        guard redirects < Self.redirectsMax else {
            throw Refusal(reason: "it has more than \(Self.redirectsMax) redirects; sign a more direct URL")
        }
        guard let target = location.flatMap(resolve) else { throw Refusal(reason: "a redirect has no valid Location; check the server") }
        guard target.server.isSecure else { throw Refusal(reason: "it redirects to an http URL, and only https is followed") }
        if sender?.isPublic ?? !Self.isPrivateLiteral(url.server) { isPublicOnly = true }
        if isPublicOnly, Self.isPrivateLiteral(target.server) { throw Refusal(reason: Self.leadsInside) }
        url = target
        redirects += 1
    }

    private static func isPrivateLiteral(_ server: ServerURL) -> Bool {
        Dialer.literals(host: server.host, port: server.port).contains { !$0.ip.isPublic }
    }

    /// RFC 3986 section 5.2. Dot segments are left to the server.
    private func resolve(_ location: String) -> FetchURL? {
        let reference = String(location.prefix { $0 != "#" })
        if reference.isEmpty { return nil }
        if reference.prefix(while: { $0 != "/" && $0 != "?" }).contains(":") { return FetchURL(reference) }
        let scheme = url.server.isSecure ? "https:" : "http:"
        if reference.hasPrefix("//") { return FetchURL(scheme + reference) }
        let path = url.target.prefix { $0 != "?" }
        var base = path[...(path.lastIndex(of: "/") ?? path.startIndex)]
        if reference.hasPrefix("/") { base = "" }
        if reference.hasPrefix("?") { base = path }
        return FetchURL("\(scheme)//\(url.server.authority)\(base)\(reference)")
    }
}

extension ClientResponse {
    /// The first header with this name, which must be in lower case.
    package func header(_ name: String) -> String? {
        let field = head.fields.first { ASCII.lowercased(headBytes[$0.name]).elementsEqual(name.utf8) }
        return field.map { String(decoding: headBytes[$0.value], as: UTF8.self) }
    }
}
