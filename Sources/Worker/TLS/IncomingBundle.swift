// Reads the credentials that the supervisor has sent. It takes the pairs that are only named from the bundle before.

import PikoBase
import PikoControl
import PikoCrypto
import PikoMemory

/// Whose certificates a bundle's entries are.
struct CredentialOwner: Hashable {
    var kind: ListenerKind
    /// The first port of an entry of `proxy.ports`. Only `tcp` has numbers.
    var number: UInt16 = 0

    var contextName: String { kind == .tcp ? "tcp \(number)" : "\(kind.name)" }
}

/// A pair of files.
struct FileCertificate {
    let summary: CertificateSummary
    let certificate: LazyCertificate
}

/// The contents of one `CredentialBundle`.
struct IncomingBundle {
    struct Port {
        /// The default comes first.
        var files: [FileCertificate] = []
        var clientAuthorities: [UInt8]?
    }

    private(set) var ports: [CredentialOwner: Port] = [:]
    /// By the numbers with which the next bundle may name them.
    private(set) var files: [UInt64: FileCertificate] = [:]
    private(set) var tickets: [SecretBytes] = []
    private(set) var nodes: TLSClientMaterial?

    /// The entries that the next ones refer to.
    private var tcpNumber: UInt16 = 0
    private var certificate: [UInt8] = []
    private var announced: (number: UInt64, summary: CertificateSummary)?

    /// `known`: the `files` of the last bundle. If a bundle was lost, a pair may be unknown. It then throws.
    init(_ bytes: Span<UInt8>, known: [UInt64: FileCertificate]) throws {
        files.reserveCapacity(known.count)
        for entry in try CredentialBundle.entries(bytes) {
            let value = bytes.extracting(entry.range)
            if let kind = entry.port {
                try read(entry.kind, value, of: CredentialOwner(kind: kind, number: kind == .tcp ? tcpNumber : 0), known: known)
            } else {
                try read(entry.kind, value)
            }
        }
    }

    private mutating func read(
        _ kind: CredentialKind, _ value: Span<UInt8>, of owner: CredentialOwner, known: [UInt64: FileCertificate]
    ) throws {
        switch kind {
        case .certificate: certificate = [UInt8](copying: value)
        case .summary:
            let text = [UInt8](copying: value).dropFirst(CredentialBundle.numberBytes)
            guard let summary = CertificateSummary(text: String(decoding: text, as: UTF8.self)),
                let number = try CredentialBundle.pairNumbers(value.extracting(0..<CredentialBundle.numberBytes)).first
            else { throw ControlError.invalidValue }
            announced = (number, summary)
        case .key:
            let lazy = LazyCertificate(TLSCertificate(certificate: certificate, key: SecretBytes(copying: value)))
            // After a rollback, the supervisor sends no summaries.
            let file = FileCertificate(summary: try announced?.summary ?? lazy.parse().summary, certificate: lazy)
            if let number = announced?.number { files[number] = file }
            announced = nil
            ports[owner, default: Port()].files.append(file)
        case .knownPairs:
            var run: [FileCertificate] = []
            for number in try CredentialBundle.pairNumbers(value) {
                guard let file = known[number] ?? files[number] else { throw ControlError.invalidValue }
                files[number] = file
                run.append(file)
            }
            ports[owner, default: Port()].files += run
        case .clientAuthorities: ports[owner, default: Port()].clientAuthorities = [UInt8](copying: value)
        default: throw ControlError.invalidValue
        }
    }

    /// An entry without a port.
    private mutating func read(_ kind: CredentialKind, _ value: Span<UInt8>) throws {
        switch kind {
        case .tcpPort where value.count == 2: tcpNumber = UInt16(value[0]) | UInt16(value[1]) << 8
        case .ticketKey: tickets.append(SecretBytes(copying: value))
        case .nodeAuthorities: nodes = TLSClientMaterial(trust: value.isEmpty ? .everyone : .checkedAuthorities([UInt8](copying: value)))
        case .nodeCertificate: certificate = [UInt8](copying: value)
        case .nodeKey:
            let pair = TLSCertificate(certificate: certificate, key: SecretBytes(copying: value))
            nodes?.certificate = pair
        default: throw ControlError.invalidValue
        }
    }
}
