// What the supervisor and its certificate helpers agree on.

/// `piko WORD USER` becomes the user ("-" keeps it) and exchanges lines of JSON on descriptor 3. See docs/dev/certificates.md.
public enum ACMEHelper {
    /// One order, or one question about the time to renew.
    public static let orderWord = "acme-order"
    /// Answers DNS queries on descriptors 4 (UDP) and 5 (TCP).
    public static let dnsWord = "acme-dns"
    /// Set for the name server if `server.seccomp` is off.
    public static let unfilteredVariable = "PIKO_UNFILTERED"
    public static let lineBytesMax = 4 << 20
    /// The time for one order.
    public static let timeMax = Duration.seconds(300)
}

/// The ways to prove control of a name.
public enum ChallengeKind: String, Sendable {
    case http = "http-01"
    case tls = "tls-alpn-01"
    case dns = "dns-01"
}
