// What the screen and the inspector know about one listener.

internal import PikoBase
internal import PikoConfig
internal import PikoReactor
internal import PikoText
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

/// A listener's state, and the observers of its requests.
final class ListenerWatch {
    let endpoint: String
    /// The service's address, or the shared folder.
    var target: String
    let isHTTP: Bool
    private let isTLS: Bool
    var isUDP: Bool { anyService is UDPService }
    var clientsNeedToken: Bool { anyService?.clientsNeedToken == true }
    let asksForInspector: Bool
    let tls: ClientTLS
    /// What the agent demands of visitors, in words.
    let guards: [String]
    var isConnected: () -> Bool = { false }
    weak var anyService: TunnelService?
    var service: HTTPService? { anyService as? HTTPService }
    /// Nil unless the listener is inspected.
    var store: CaptureStore?
    var screen: LiveScreen?
    private(set) var server: String = ""
    /// Where clients reach the endpoint, as the server says. For a TCP listener, `piko forward` connects there.
    private(set) var clientURL: String?
    /// The address to open in a browser.
    var publicURL: String? { isHTTP ? claimed.first ?? clientURL : nil }
    /// The addresses of the listener's own hosts and port.
    private var claimed: [String] = []
    private var missingCertificates = MissingCertificates.hosts([:])
    private var granted: [String] { claimed.isEmpty ? publicURL.map { [$0] } ?? [] : claimed }
    /// The addresses to tell the user, without those that have no certificate.
    var addresses: [String] { granted.filter { missingCertificate(of: $0) == nil } }
    /// The hosts of the other addresses. The reason is empty while an order is on its way.
    var uncertifiedHosts: [(host: String, reason: String)] { granted.compactMap(missingCertificate) }
    /// One address for a listener of any kind. Nil while all of them lack a certificate.
    var workingURL: String? { granted.isEmpty ? clientURL : addresses.first }
    /// Where clients reach a TLS listener, if the server passes TLS through on its HTTPS port.
    var passThroughAddress: String? {
        guard isTLS, let url = clientURL.flatMap({ try? ServerURL(settingText: $0) }), url.isSecure else { return nil }
        return "tls://\(url.host):\(url.port)"
    }
    /// The latest tunnel failure, until the next connection.
    private(set) var failure: String?
    /// Whether the server has refused the token as revoked, since the last connection.
    private(set) var isRevoked = false

    init(_ config: ListenerConfig) {
        endpoint = config.endpointID
        isHTTP = config.protocol == .http
        isTLS = config.protocol == .tls
        asksForInspector = config.isInspected
        tls = config.tls
        guards = config.offer.guards.map(\.phrase)
        target = (isHTTP && !config.address.isURL && config.address.unixSocket == nil ? "http://" : "") + config.address.settingText
    }

    /// Why the service is unreachable; nil if it is not.
    var serviceProblem: String? {
        guard let anyService, anyService.isUnreachable else { return nil }
        let reason: String = anyService.unreachableReason
        if let advice = TLSAdvice.forService(reason) ?? ContainerAdvice.hint(for: target) {
            return "Cannot reach \(target): \(reason); \(advice)"
        }
        let isDown: Bool = reason.isEmpty || reason.hasSuffix("refused")
        return "Cannot reach \(target)" + (isDown ? ". Start the service, or check its address." : ": \(reason)")
    }

    private func missingCertificate(of address: String) -> (host: String, reason: String)? {
        guard missingCertificates != .hosts([:]), address.hasPrefix("https://"), let url = try? ServerURL(settingText: address) else {
            return nil
        }
        return missingCertificates.reason(for: url.host).map { (url.host, $0) }
    }

    func note(_ event: TunnelEvent) {
        switch event {
        case .connecting(let server): if !isConnected() { self.server = server }
        case .connected(let server, _, let url):
            self.server = server
            clientURL = url.flatMap(Self.validURL)
            failure = nil
            isRevoked = false
        case .certificates(let missing): missingCertificates = missing
        case .claimed(let addresses): claimed = addresses
        case .refused(let server, let error) where error.description.contains(ClaimRefusal.prefix):
            fail("Cannot connect to \(server): \(error)")
        case .refused(let server, let error):
            if error.isRevoked { isRevoked = true }
            let hint: String? = UpgradeHints.hint(.upstream, status: error.status, message: error.description)
            let name = ListenerHint.permittedName(for: endpoint, message: error.description)
            fail("Cannot connect to \(server): \(error); \(name ?? hint ?? Self.usualHint)")
        case .lost(let server, let reason): fail("Lost the connection to \(server): \(reason); reconnecting")
        case .draining: break
        }
    }

    private static var usualHint: String {
        if SSHInvitee(ProgramEnvironment.variables) != nil { return "tell the server's operator if this goes on" }
        return "check that the server is running and that --connect.url points to it"
    }

    /// The server's text, if it is an http or https URL that is safe to show and to paste into a shell.
    static func validURL(_ text: String) -> String? {
        let isPlain: Bool = text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || ":/.-_~%[]".contains($0)) }
        return isPlain && (text.hasPrefix("http://") || text.hasPrefix("https://")) && (try? ServerURL(settingText: text)) != nil
            ? text : nil
    }

    /// Retries that fail in the same way are listed once.
    private func fail(_ text: String) {
        if text != failure { store?.addFailure(text, listener: self) }
        failure = text
    }

    /// Starts to capture the connection's request, if the listener is inspected.
    func requestBegan(on connection: HTTPConnection) -> Capture? {
        screen?.requestBegan()
        guard let capture: Capture = store?.add(.request, listener: self) else { return nil }
        capture.server = connection.clientHost
        capture.request.declaredBytes = connection.head.contentLength ?? 0
        capture.request.awaitsChunks = connection.head.isChunked
        connection.withHeadBytes { capture.setHead($0, of: .request) }
        connection.attach(capture)
        if store?.asksForGzip == true { ExchangeTap.offerOnlyGzip(on: connection) }
        return capture
    }
}
