// What a server with a domain still lacks before users can reach it: DNS records and its first certificate.

internal import Glibc
internal import PikoBase
internal import PikoConfig
internal import PikoHelpers
internal import PikoReactor
internal import PikoServerSettings
internal import PikoTelemetry
internal import PikoJSON

/// The checks that `piko server setup` waits for.
enum DomainReadiness {
    private static let timeMax = Duration.seconds(45)
    private static let noCertificate = "has no certificate"

    /// One check for each record. The server may be behind NAT, so any address counts.
    static func records(of domain: String) -> [Diagnosis.Check] {
        // These names need no records (RFC 6761 section 6.3).
        if domain.isEmpty || ".\(domain)".hasSuffix(".localhost") { return [] }
        // A container may have the domain and the clients' host as network aliases.
        let label = Container.isInside ? "dns-check" : ServerDomain.clientLabel
        return [check(record: domain, host: domain), check(record: "*.\(domain)", host: "\(label).\(domain)")]
    }

    private static func check(record: String, host: String) -> Diagnosis.Check {
        guard let address = try? Questioner(within: .seconds(3)).resolve(host, 443).first else {
            return .init("DNS", .warn, "\(record) has no address", hint: "add an A or AAAA record with this machine's public address")
        }
        if Container.isInside, SocketAddress.ofMachine.contains(where: { $0.host == address.host }) {
            return .init(
                "DNS", .note, "\(record) leads to this container (\(address.host)), so a network alias may hide its DNS record",
                hint: "check the record outside the container: getent hosts \(host)")
        }
        return .init("DNS", .ok, "\(record) leads to \(address.host)")
    }

    /// One check for each other machine that DNS names and that does not answer.
    static func deadAddresses(of config: ServerConfig) -> [Diagnosis.Check] {
        let domain = config.server.domain
        guard !domain.isEmpty, !".\(domain)".hasSuffix(".localhost"),
            let port = (try? ServerURL(settingText: InviteTerms(config, folder: "").url))?.port
        else { return [] }
        let deadline = SystemClock.now + .seconds(6)
        let found = [domain, "\(ServerDomain.clientLabel).\(domain)"].flatMap { host in
            (try? Questioner(within: .seconds(1)).resolve(host, port)) ?? []
        }
        let addresses = Dictionary(found.map { ($0.host, $0) }) { $1 }.values.sorted { $0.host < $1.host }
        let own = Set(SocketAddress.ofMachine.map(\.host))
        var dead: [String] = []
        var hasLiveAddress = addresses.contains { own.contains($0.host) }
        for address in addresses where !own.contains(address.host) && SystemClock.now < deadline {
            guard let error = Questioner.knock(at: address) else {
                hasLiveAddress = true
                continue
            }
            // Other errors are this machine's, which may lack IPv6.
            if [ECONNREFUSED, ETIMEDOUT, EHOSTUNREACH].contains(error.code) { dead.append("\(address), which does not answer (\(error))") }
        }
        let hint = "start that node, or remove its address from DNS; behind NAT, a machine may be unable to reach its own public address"
        return dead.map { .init("DNS", hasLiveAddress ? .fail : .warn, "a record of \(domain) leads to \($0)", hint: hint) }
    }

    /// Throws if the name server could never listen. A server would only keep trying.
    static func checkNameServer(_ config: ServerConfig) throws(CommandFailure) {
        guard var address = SocketAddress(text: config.acme.dnsAddress), !address.isUnspecified else { return }
        address.port = 0
        do throws(SystemError) {
            _ = try DatagramSocket.bind(address)
        } catch {
            guard error.code == EADDRNOTAVAIL else { return }
            throw CommandFailure("piko: acme.dns.bind_addr: this machine does not have \(address.host); \(ACMEConfig.ownAddressAdvice)")
        }
    }

    /// Waits for the running server, and returns what is still missing at the end.
    static func wait(for config: ServerConfig) -> [String] {
        let deadline = SystemClock.now + timeMax
        return wait(
            records: { records(of: config.server.domain) },
            certificate: { retries in
                guard config.acme.isEnabled else { return nil }
                let answer = try? ControlCommand.answer("certificates", config, [JSONMember("retry", .bool(retries))], within: .seconds(2))
                return lack(of: config.server.domain, in: answer)
            },
            pause: { news in
                for line in news { Output.complain("Waiting: \(line)\n") }
                sleep(1)
                return SystemClock.now < deadline
            })
    }

    /// `certificate` says what is missing, and is told when to repeat failed orders. `pause` gets new findings, and returns whether to go on.
    static func wait(records: () -> [Diagnosis.Check], certificate: (Bool) -> String?, pause: ([String]) -> Bool) -> [String] {
        var (shown, lackedRecords): ([String], Int) = ([], 0)
        while true {
            let lacking = records().filter { $0.verdict != .ok }.map { "\($0.found); \($0.hint)" }
            let missing = lacking + [certificate(lacking.count < lackedRecords)].compactMap(\.self)
            if missing.isEmpty || !pause(missing.filter { !shown.contains($0) }) { return missing }
            (shown, lackedRecords) = (missing, lacking.count)
        }
    }

    /// Whether users can already reach the server, because `missing` has only the wildcard certificate.
    static func isOnlyWildcard(_ missing: [String], of domain: String) -> Bool {
        missing.allSatisfy { $0.hasPrefix("*.\(domain) \(noCertificate)") }
    }

    /// Nil if the domain has its certificate, and its wildcard if the server orders one. One from a file is not in the list.
    static func lack(of domain: String, in list: JSONValue?) -> String? {
        guard let list else { return "the server does not answer; read its log" }
        let pending = list.items("certificates").filter { ["failed", "ordering"].contains($0.text("state")) }
        for name in [domain, "*.\(domain)"] {
            guard let error = pending.first(where: { $0.text("name") == name })?.text("last_error") else { continue }
            return "\(name) \(noCertificate)" + (error.isEmpty ? " yet" : ": \(VisibleText.escaping(error))")
        }
        return nil
    }
}
