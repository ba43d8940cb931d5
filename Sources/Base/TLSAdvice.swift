// Advice for failed TLS handshakes. It depends on the peer: a gateway's certificate must be verified, while an old device often can't be.

import PikoText

/// Reads OpenSSL's and our own words in a failure, as `Hints` does.
public enum TLSAdvice {
    static let unknownIssuer = ["unable to get local issuer certificate", "self-signed certificate", "self signed certificate"]

    private static let oldTLS = [
        "no cipher in common", "protocol version", "unsupported protocol", "insufficient security", "legacy renegotiation", "too small",
        "too weak", "wrong signature type", "ended in the TLS handshake",
    ]

    /// How nginx, Caddy and a server with a default certificate answer a client that names no host.
    private static let missingName = ["unrecognized name", "internal error", "certificate is not for"]

    /// A CA file would replace the system's CAs, and the real certificate would then fail on every other network.
    public static let inspection = """
        if the issuer is a proxy that inspects TLS, add its CA to the system's store (on Debian: /usr/local/share/ca-certificates, \
        then update-ca-certificates)
        """

    public static func hasUnknownIssuer(_ failure: String) -> Bool { unknownIssuer.contains(where: failure.contains) }

    /// Advice for a listener's service. Nil if no TLS setting would help.
    public static func forService(_ failure: String) -> String? {
        let flag = "--tls.insecure-skip-verify"
        if hasUnknownIssuer(failure) { return "set the listener's tls.root_cas to the CA's file, or use \(flag) on a trusted network" }
        let naming = "if the service expects its own host name (SNI), pass that as --tls.server-name"
        if missingName.contains(where: failure.contains) { return naming }
        guard oldTLS.contains(where: failure.contains) else { return nil }
        return "the service may offer only old TLS versions, ciphers or keys; \(flag) accepts those, and any certificate; \(naming)"
    }
}
