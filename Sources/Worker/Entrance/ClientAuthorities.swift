// Finds the ports at which a change of `client_cas` may shut out open connections (rule 5 of docs/access.md). Does no I/O.

import PikoBase
import PikoConfig
import PikoServerSettings

/// What the ports have asked of their clients so far.
struct ClientAuthorities {
    /// The server's own ports, and numbers of `proxy.ports`.
    struct Ports {
        var kinds: Set<ListenerKind> = []
        var numbers: Set<UInt16> = []
    }

    /// Those that may still have a connection without TLS.
    private var plain = Ports()
    /// PEM, by the name of the port's context.
    private var bundles: [String: [UInt8]] = [:]

    /// Returns the ports that once had no TLS, and now demand a certificate.
    mutating func configure(_ config: ServerConfig) -> Ports {
        let before = plain
        let open = Self.ports(of: config) { !$0.isEnabled }
        let guarded = Self.ports(of: config) { !$0.clientAuthorities.isEmpty }
        plain.kinds = before.kinds.subtracting(guarded.kinds).union(open.kinds)
        plain.numbers = before.numbers.subtracting(guarded.numbers).union(open.numbers)
        return Ports(kinds: before.kinds.intersection(guarded.kinds), numbers: before.numbers.intersection(guarded.numbers))
    }

    /// Returns the bundles that are new, or have lost a certificate.
    mutating func replace(with next: [String: [UInt8]]) -> [String: [UInt8]] {
        let before = exchange(&bundles, with: next)
        return next.filter { name, bundle in
            before[name].map { !Self.certificates(in: $0).isSubset(of: Self.certificates(in: bundle)) } ?? true
        }
    }

    private static func certificates(in pem: [UInt8]) -> Set<ArraySlice<UInt8>> {
        Set(pem.filter { $0 > 0x20 }.split(separator: UInt8(ascii: "-")))
    }

    private static func ports(of config: ServerConfig, where isMeant: (PortTLS) -> Bool) -> Ports {
        let own = PortSettings.table(config).filter { isMeant($0.tls) }
        let others = config.proxy.ports.filter { !$0.isUDP && isMeant($0.tls) }
        return Ports(kinds: Set(own.map(\.kind)), numbers: Set(others.flatMap(\.address.numbers)))
    }
}
