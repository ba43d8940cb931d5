// When the certificates that the node uses expire.

import PikoBase
import PikoConfig
import PikoCrypto
import PikoFeatureSeam
import PikoNodeState
import PikoServerSettings
import PikoTelemetry

/// The validity of one certificate file.
struct CertificateDates: Equatable {
    var setting: String
    var file: String
    /// In seconds since 1970.
    var notBefore: Int64
    var notAfter: Int64
    var isSharedCopy = false

    /// Two weeks before the end, or the last quarter of a short life: those certificates are renewed automatically, and later.
    var renewBy: Int64 { notAfter - min(14 * 86_400, max(0, notAfter - notBefore) / 4) }

    func problem(at now: Int64) -> Problem? {
        func make(_ severity: Problem.Severity, since: Int64, _ text: String) -> Problem {
            Problem(.certificate, severity, since: UInt64(clamping: since), "the certificate \(file) (\(setting)) \(text)")
        }
        let sharedAdvice = isSharedCopy ? SharedCopy.renewalAdvice : nil
        if now >= notAfter {
            return make(.critical, since: notAfter, "has expired; \(sharedAdvice ?? "replace the file, and the server will reload it")")
        }
        if now < notBefore { return make(.critical, since: now, "is not valid yet; check this machine's clock") }
        guard now >= renewBy else { return nil }
        return make(.warning, since: renewBy, "expires in \(Diagnosis.span(UInt64(notAfter - now))); \(sharedAdvice ?? "renew it")")
    }
}

/// A certificate file as the node has read it.
struct CertificateFile: Equatable {
    var setting: String
    var path: String
    var bytes: [UInt8]
    /// Authorities are alternatives, while a chain needs all its certificates.
    var isOfAuthorities = false
    /// Nil if only parsing the bytes tells it.
    var knownValidity: CertificateValidity?

    var dates: CertificateDates? {
        (knownValidity ?? parsedValidity).map {
            CertificateDates(
                setting: setting, file: path, notBefore: $0.notBefore, notAfter: $0.notAfter, isSharedCopy: SharedCopy.exists(at: path))
        }
    }

    private var parsedValidity: CertificateValidity? {
        let all = CertificateFacts.read(bytes)
        // A long bundle is read only in part.
        if isOfAuthorities, all.count == CertificateFacts.countMax { return nil }
        let decisive = isOfAuthorities ? all.max { $0.notAfter < $1.notAfter } : all.min { $0.notAfter < $1.notAfter }
        return decisive.map { CertificateValidity(notBefore: $0.notBefore, notAfter: $0.notAfter) }
    }

    /// The files in use, without the system's authorities.
    static func all(_ credentials: NodeCredentials?, config: ServerConfig) -> [CertificateFile] {
        guard let credentials else { return [] }
        var files: [CertificateFile] = []
        let own = PortSettings.table(config).map { ("\($0.kind.name).tls", $0.tls, credentials.ports[$0.kind]) }
        for (setting, tls, material) in own
            + config.proxy.ports.withTLS.map({ ($0.setting, $0.tls, credentials.tcpPorts[$0.number]) })
        {
            guard let material else { continue }
            files += material.certificates.map {
                CertificateFile(setting: setting, path: $0.files.certificate, bytes: $0.pair.certificate, knownValidity: $0.chainValidity)
            }
            if let bytes = material.clientAuthorities {
                files.append(
                    CertificateFile(setting: "\(setting).client_cas", path: tls.clientAuthorities, bytes: bytes, isOfAuthorities: true)
                )
            }
        }
        let client = config.proxy.nodeTLS
        if let pair = credentials.nodes?.certificate {
            files.append(CertificateFile(setting: "proxy.tls.client", path: client.certificate, bytes: pair.certificate))
        }
        if !client.rootAuthorities.isEmpty, case .authorities(let bytes)? = credentials.nodes?.trust {
            files.append(
                CertificateFile(setting: "proxy.tls.client.root_cas", path: client.rootAuthorities, bytes: bytes, isOfAuthorities: true))
        }
        return files
    }
}
