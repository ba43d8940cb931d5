// A pair of files that has proved usable, with all that parsing it has shown. Nobody needs to parse it again until its bytes change.

/// A certificate's file and its key's, as they were read.
public final class CheckedCertificate: Sendable {
    /// Identifies these bytes between the supervisor and its workers.
    package let number = UInt64.random(in: .min ... .max)
    package let files: TLSFilePair
    package let pair: TLSCertificate
    package let summary: CertificateSummary
    /// That of the first certificate in the file to expire.
    package let chainValidity: CertificateValidity
    /// The files' bytes before `PEMText`, which is slow too. Either may hold the key.
    private let source: (certificate: SecretBytes, key: SecretBytes)

    /// The names and wildcards that it is for, in lower case.
    package var hostNames: [String] { summary.hostNames }

    /// Wipes both arrays. `trial` is any server's context that serves nobody.
    init(_ files: TLSFilePair, certificate: inout [UInt8], key: inout [UInt8], trial: TLSContext) throws(TLSError) {
        let source = (certificate: SecretBytes(copying: certificate.span), key: SecretBytes(copying: key.span))
        var secret = PEMText.normalised(&key)
        let pair = TLSCertificate(certificate: PEMText.normalised(&certificate), key: SecretBytes(taking: &secret))
        let parsed = try ParsedCertificate(pair)
        try trial.use(parsed)
        self.files = files
        self.source = source
        self.pair = pair
        summary = parsed.summary
        chainValidity = parsed.validity(withChain: true)
    }

    func isFrom(certificate: [UInt8], key: [UInt8]) -> Bool { source.certificate.holds(certificate) && source.key.holds(key) }
}

/// The pairs that were last checked, by their paths. It keeps none alive, so a replaced key leaves the memory.
public struct CheckedCertificates: Sendable {
    private struct Entry: Sendable {
        weak var certificate: CheckedCertificate?
    }

    private var entries: [TLSFilePair: Entry] = [:]

    public init() {}

    subscript(files: TLSFilePair) -> CheckedCertificate? { entries[files]?.certificate }

    mutating func add(_ certificate: CheckedCertificate) { entries[certificate.files] = Entry(certificate: certificate) }

    /// Drops the paths whose pairs nobody holds any more.
    public mutating func forgetUnused() {
        for (files, entry) in entries where entry.certificate == nil { entries[files] = nil }
    }
}
