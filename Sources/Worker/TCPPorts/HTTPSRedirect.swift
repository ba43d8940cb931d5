// The answer of a port with `route: redirect`: the same URL with https.

import PikoBase
import PikoConfig
import PikoMemory
import PikoServerSettings
import PikoWire

/// Writes redirects. It does no I/O.
struct HTTPSRedirect {
    /// Empty for port 443.
    private let portSuffix: String

    /// The port is that of an https `public_url`, or else the proxy port if it speaks TLS, or else 443.
    init(_ proxy: ServerConfig.Proxy) {
        let url = try? ServerURL(settingText: String(proxy.publicURL.map { $0 == "*" ? "x" : $0 }))
        let own: UInt16 = proxy.tls.isEnabled && proxy.bindAddress.port != 0 ? proxy.bindAddress.port : 443
        let number: UInt16 = url.flatMap { $0.isSecure ? $0.port : nil } ?? own
        portSuffix = number == 443 ? "" : ":\(number)"
    }

    /// Nil if the request names no host or no path.
    func location(_ head: borrowing Head, _ bytes: Span<UInt8>) -> [UInt8]? {
        guard let range = head.hostRange, !range.isEmpty, head.targetForm == .origin || head.targetForm == .absolute else { return nil }
        var host = [UInt8](copying: bytes.extracting(range))
        if host.last != UInt8(ascii: "]"), let colon = host.lastIndex(of: UInt8(ascii: ":")) { host.removeSubrange(colon...) }
        let target = [UInt8](copying: bytes.extracting(head.originTarget))
        let slash = target.first == UInt8(ascii: "/") ? "" : "/"
        return Array("https://".utf8) + host + Array((portSuffix + slash).utf8) + target
    }

    /// The whole response. 308 keeps the request's method and body.
    static func write(_ location: [UInt8]?, now: Int64, into output: inout ByteBuffer) {
        var response = LocalResponse(status: location == nil ? 400 : 308, connection: .close, unixSeconds: now, contentType: "text/plain")
        if let location { response.computedFields = Array("Location: ".utf8) + location + [0x0D, 0x0A] }
        HeadWriter.writeResponse(response, body: Span(), into: &output)
    }
}
