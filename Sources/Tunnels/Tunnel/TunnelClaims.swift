// A tunnel's side of `x-piko-offer`: what it tells the server about its endpoint, and what the server has granted.

internal import PikoBase
internal import PikoConfig
internal import PikoTelemetry
internal import PikoTransport

/// The claims of one tunnel, over all its sessions.
final class TunnelClaims {
    private let offer: EndpointOffer
    private let endpoint: String
    private let logger: Logger
    private var port: UInt16?
    var visitorKeys: VisitorKeys?
    /// Where clients reach the claimed hosts and port.
    private(set) var addresses: [String] = []

    /// Returns nil if there is nothing to tell.
    init?(_ offer: EndpointOffer, endpoint: String, logger: Logger) {
        if offer == EndpointOffer() { return nil }
        self.offer = offer
        self.endpoint = endpoint
        self.logger = logger
    }

    /// The header of the request.
    var field: String { "x-piko-offer: \(offer.text)" }

    /// Reads the server's answer. Returns an error if the server ignored a claim or `tls`. The listener retries until an upgrade.
    func take(_ upgraded: Upgraded, server: ServerURL) -> ConnectError? {
        if let error = takeVisitorKey(upgraded) { return error }
        if offer.kind == .udp, upgraded.offer.flatMap({ EndpointOffer($0) })?.kind != .udp {
            return ConnectError(status: 501, description: "\(ClaimRefusal.prefix)a UDP endpoint: the server has no UDP; upgrade it")
        }
        guard let answer = upgraded.offer.flatMap({ EndpointOffer($0) }) else {
            if offer.hasClaims {
                let name = offer.names.first?.phrase ?? "a port"
                let reason = "the server does not support claims; upgrade it, or remove the listener's hosts and port"
                return ConnectError(status: 501, description: "\(ClaimRefusal.prefix)\(name): \(reason)")
            }
            guard offer.kind == .tls else { return nil }
            let reason = "the server can't pass TLS through; upgrade it, or use a tcp listener and piko connect"
            return ConnectError(status: 501, description: "\(ClaimRefusal.prefix)a TLS server name: \(reason)")
        }
        if let port, port != answer.port?.number {
            logger.warn(.client, "the public port has changed") {
                $0.field("endpoint-id", endpoint)
                $0.field("previous_port", Int(port))
                $0.field("reason", "port \(port) was released, is no longer permitted, or went to an older claim")
            }
        }
        port = answer.port?.number
        let granted = EndpointOffer(kind: offer.kind, hosts: offer.hosts, port: answer.port)
        addresses = Self.addresses(of: granted, publicURL: upgraded.publicURL, server: server)
        return nil
    }

    /// A listener with rules of its own does not serve unless the server can tell it who each visitor is.
    private func takeVisitorKey(_ upgraded: Upgraded) -> ConnectError? {
        guard let need = offer.visitors else { return nil }
        guard let answer = upgraded.offer.flatMap({ EndpointOffer($0) }), let key = answer.visitorKey else {
            let isGuard = offer.guards.contains(.login) || offer.guards.contains(.allowList)
            let otherGuard = "use --basic-auth in place of --allow-email, --allow-domain and --allow-ip"
            let reason = "upgrade it, or \(isGuard ? otherGuard : "remove --forwarded-for visitor and --allow-ip")"
            return ConnectError(status: 501, description: "the server can't identify visitors; \(reason)")
        }
        guard need == .address || answer.visitors == .login else {
            let reason = "ask its operator to set login.providers, or use --basic-auth in place of --allow-email and --allow-domain"
            return ConnectError(status: 501, description: "the server has no login; \(reason)")
        }
        visitorKeys?.add(key, of: self)
        return nil
    }

    /// `publicURL` is the endpoint's usual address, if the server names one. Without it, the address of the `server` has to do.
    static func addresses(of granted: EndpointOffer, publicURL: String?, server: ServerURL) -> [String] {
        let usual = publicURL.flatMap { try? ServerURL(settingText: $0) }
        var addresses: [String] = []
        if let port = granted.port?.number {
            let host = granted.hosts.first ?? (usual ?? server).host
            addresses.append("\(granted.kind == .udp ? "udp" : "tcp")://\(host.contains(":") ? "[\(host)]" : host):\(port)")
        }
        let isSecure = (usual ?? server).isSecure
        let port = usual.map { $0.port == (isSecure ? 443 : 80) ? "" : ":\($0.port)" } ?? ""
        return addresses + granted.hosts.map { granted.kind == .tls ? "tls://\($0)" : "\(isSecure ? "https" : "http")://\($0)\(port)" }
    }
}
