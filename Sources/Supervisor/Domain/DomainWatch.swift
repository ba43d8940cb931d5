// Looks after a running server with a domain: names DNS records that are missing.

import PikoBase
import PikoConfig
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Follows the configuration in effect.
final class DomainWatch {
    private static let retryTime = Duration.seconds(30)

    private let loop: Loop
    private let log: Logger
    private lazy var resolver = Resolver(loop)
    private var domain = ""
    /// The records that have not been found yet, each with whether that was logged.
    private var missing: [String: Bool] = [:]
    private var nextLookup = Instant.never

    init(_ parts: NodeParts) {
        loop = parts.loop
        log = parts.log
    }

    /// Call it at the start, and then regularly.
    func refresh(_ config: ServerConfig) {
        if config.server.domain != domain { begin(config.server.domain) }
        guard !domain.isEmpty else { return }
        guard !missing.isEmpty, loop.now >= nextLookup else { return }
        nextLookup = loop.now + Self.retryTime
        for record in missing.keys { lookUp(record) }
    }

    private func begin(_ name: String) {
        (domain, missing, nextLookup) = (name, [:], loop.now)
        guard !name.isEmpty else { return }
        log.info(.server, "only invited users can open tunnels") {
            $0.field("domain", name)
            $0.field("hint", "invite someone with: piko users invite NAME")
        }
        // These names need no records (RFC 6761 section 6.3).
        if !".\(name)".hasSuffix(".localhost") { missing = [name: false, "*.\(name)": false] }
    }

    /// The server may be behind NAT, so any address counts.
    private func lookUp(_ record: String) {
        let host = record.hasPrefix("*") ? ServerDomain.clientLabel + record.dropFirst() : record
        resolver.resolve(host: host, port: 443) { [weak self] result in
            guard let self, let isLogged = missing[record] else { return }
            switch result {
            case .success:
                missing[record] = nil
                if isLogged { log.info(.server, "the DNS record exists now") { $0.field("record", record) } }
            case .failure(let error):
                missing[record] = true
                guard !isLogged else { return }
                log.warn(.server, "a DNS record is missing") {
                    $0.field("record", record)
                    $0.field("err", "lookup \(host): \(error)")
                    $0.field("hint", "add an A or AAAA record for \(record) with this machine's public address; the server keeps checking")
                }
            }
        }
    }
}
