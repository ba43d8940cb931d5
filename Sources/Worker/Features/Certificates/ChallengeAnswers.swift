// Answers the CA's http-01 and tls-alpn-01 challenges. Those for managed names never reach an agent: its service could otherwise get a
// certificate for a name that it only borrows.

import PikoBase
import PikoConfig
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport
import PikoWire

/// The response to a request below /.well-known/acme-challenge/.
struct HTTPChallenge {
    let status: Int
    let body: [UInt8]

    private static let prefix = Array("/.well-known/acme-challenge/".utf8)

    /// Nil if the request is not ours to answer.
    init?(_ head: borrowing Head, _ bytes: Span<UInt8>, _ port: ProxyPort) {
        guard head.targetForm == .origin || head.targetForm == .absolute else { return nil }
        let target = head.originTarget
        guard target.count > Self.prefix.count else { return nil }
        for index in Self.prefix.indices where bytes[target.lowerBound + index] != Self.prefix[index] { return nil }
        let host = String(decoding: EndpointName.host(from: head, bytes: bytes), as: UTF8.self)
        let token = String(decoding: [UInt8](copying: bytes.extracting(target)).dropFirst(Self.prefix.count), as: UTF8.self)
        let certificates = port.entrances.tls.automatic
        if let answer = certificates.httpAnswer(host: host, token: token) {
            port.telemetry.count(CertificateCounter.challenges)
            (status, body) = (200, answer)
        } else {
            // A service that ends TLS itself needs its own certificate, even below our wildcard.
            guard certificates.manages(host), ServerNames(port).passedThrough(host) == nil else { return nil }
            (status, body) = (404, Array("no such challenge\n".utf8))
        }
    }

    /// Answers a request on the proxy port, and returns true, if it is such a request.
    static func answers(_ client: ProxyConnection) -> Bool {
        guard client.port.config.tls.isAutomatic, let answer = client.withHeadBytes({ HTTPChallenge(client.head, $0, client.port) }) else {
            return false
        }
        client.respond(status: answer.status, contentType: "text/plain", body: answer.body.span)
        return true
    }

    func write(into output: inout ByteBuffer) {
        let head = LocalResponse(status: status, connection: .close, unixSeconds: Int64(SystemClock.unixSeconds), contentType: "text/plain")
        HeadWriter.writeResponse(head, body: body.span, into: &output)
    }
}

/// A tls-alpn-01 connection. It has passed no check of client certificates, so it carries nothing. Its channel keeps it alive.
final class TLSChallenge: ChannelDelegate {
    private let channel: Channel
    private var ended: (() -> Void)?
    private var timer: CallbackTimer?

    private static let timeMax = Duration.seconds(10)

    @discardableResult
    init(_ channel: Channel, _ loop: Loop, ended: @escaping () -> Void) {
        self.channel = channel
        self.ended = ended
        super.init()
        timer = CallbackTimer(loop) { [unowned self] in end() }
        timer?.schedule(after: Self.timeMax)
        channel.delegate = self
        channel.resumeReading()
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) { end() }

    override func channelEnded(_ channel: Channel) { end() }

    override func channelFailed(_ channel: Channel, error: ChannelError) { end() }

    private func end() {
        guard let told = ended.take() else { return }
        timer?.cancel()
        channel.close()
        told()
    }
}
