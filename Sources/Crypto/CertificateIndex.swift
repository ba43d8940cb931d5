// Chooses among a port's certificate files by their names and dates, without parsing any. Pure.

internal import PikoText

/// In seconds since 1970.
package struct CertificateValidity: Equatable, Sendable {
    package var notBefore: Int64
    package var notAfter: Int64

    package init(notBefore: Int64, notAfter: Int64) {
        self.notBefore = notBefore
        self.notAfter = notAfter
    }

    func contains(_ time: Int64) -> Bool { notBefore <= time && time < notAfter }
}

/// What a server needs to know to choose a certificate. Names are in lower case, and have no spaces.
package struct CertificateSummary: Equatable, Sendable {
    /// Its alternative names, including wildcards.
    package var hostNames: [String]
    /// Empty if it has none.
    package var commonName: String
    package var validity: CertificateValidity

    package init(hostNames: [String], commonName: String, validity: CertificateValidity) {
        self.hostNames = hostNames
        self.commonName = commonName
        self.validity = validity
    }

    /// The two dates, the common name and the host names, with a space between each two.
    package var text: String { (["\(validity.notBefore)", "\(validity.notAfter)", commonName] + hostNames).joined(separator: " ") }

    package init?(text: String) {
        let words = text.utf8.split(separator: UInt8(ascii: " "), omittingEmptySubsequences: false).map { String(Substring($0)) }
        guard words.count >= 3, let notBefore = Int64(words[0]), let notAfter = Int64(words[1]) else { return nil }
        let validity = CertificateValidity(notBefore: notBefore, notAfter: notAfter)
        self.init(hostNames: Array(words.dropFirst(3)), commonName: words[2], validity: validity)
    }

    /// Old clients accept the common name of a certificate without alternative names.
    fileprivate var servedNames: [String] { hostNames.isEmpty && !commonName.isEmpty ? [commonName] : hostNames }
}

/// The names of a list of certificates.
package struct CertificateIndex {
    private let summaries: [CertificateSummary]
    /// Positions in the list, in rising order.
    private var positions: [String: [Int]] = [:]

    /// A renewal changes no name, so the table of the `former` index usually still holds.
    package init(_ summaries: [CertificateSummary], after former: CertificateIndex? = nil) {
        self.summaries = summaries
        if let former, former.summaries.elementsEqual(summaries, by: { $0.servedNames == $1.servedNames }) {
            positions = former.positions
            return
        }
        for (position, summary) in summaries.enumerated() {
            for name in summary.servedNames { positions[name, default: []].append(position) }
        }
    }

    /// The positions of the certificates for a host. An expired one is the last resort: the client can then say what is wrong.
    package func choice(for host: String, at now: Int64) -> [Int] {
        let exact = positions[host] ?? []
        // A wildcard stands for the whole first label (RFC 9525 section 6.3).
        let wildcards = host.hasPrefix(".") ? [] : positions[Wildcard.oneLabel(covering: host)] ?? []
        for candidates in [exact, wildcards] {
            let valid = candidates.filter { summaries[$0].validity.contains(now) }
            if !valid.isEmpty { return valid }
        }
        return exact.isEmpty ? wildcards : exact
    }

    /// When the last certificate with exactly this alternative name expires. A common name does not count, because browsers ignore it.
    package func latestEnd(of name: String) -> Int64? {
        positions[name]?.map { summaries[$0] }.filter { !$0.hostNames.isEmpty }.map(\.validity.notAfter).max()
    }
}
