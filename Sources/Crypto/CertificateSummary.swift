// A certificate's names and dates, in the form in which the supervisor tells them to workers. Pure.

/// In seconds since 1970.
package struct CertificateValidity: Equatable, Sendable {
    package var notBefore: Int64
    package var notAfter: Int64

    package init(notBefore: Int64, notAfter: Int64) {
        self.notBefore = notBefore
        self.notAfter = notAfter
    }

    package func contains(_ time: Int64) -> Bool { notBefore <= time && time < notAfter }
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
    package var servedNames: [String] { hostNames.isEmpty && !commonName.isEmpty ? [commonName] : hostNames }
}
