// Providers limit the length of `state`. So a long target waits in a cookie of the login host while the visitor is at the provider.

/// That cookie, for the login with this nonce. `cookies` are those of `LoginCookie.all`.
struct ReturnCookie {
    let keys: LoginKeys
    let nonce: String

    /// The longest target that `state` carries itself.
    static let inlineBytesMax = 64
    private static let prefix = "__Host-piko-return-"
    /// For all such cookies together. Many load balancers refuse a header of 8 KiB.
    private static let bytesMax = 6_000

    private var name: String { Self.prefix + nonce.prefix(8) }
    var deletion: String { LoginCookie.line(name, "", seconds: 0) }

    /// The field lines that set it, and that delete those of other logins for which no room is left.
    func lines(keeping target: String, beside cookies: [String: String], now: UInt64) -> String {
        guard target.utf8.count > Self.inlineBytesMax else { return "" }
        let value = keys.seal(.target, [nonce, target], until: now + LoginRequest.seconds)
        var (lines, bytes) = (LoginCookie.line(name, value, seconds: LoginRequest.seconds), value.utf8.count)
        for (other, text) in cookies where other.hasPrefix(Self.prefix) {
            bytes += other.utf8.count + text.utf8.count
            if bytes > Self.bytesMax { lines += LoginCookie.line(other, "", seconds: 0) }
        }
        return lines
    }

    func target(in cookies: [String: String], now: UInt64) -> String? {
        guard let text = cookies[name], let fields = keys.open(.target, Array(text.utf8), now: now)?.fields, fields.first == nonce
        else { return nil }
        return fields.last
    }
}
