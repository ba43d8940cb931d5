// Chooses among a port's certificate files by their names and dates, without parsing any. Pure.

import PikoCrypto
import PikoText

/// The names of a list of certificates.
struct CertificateIndex {
    private let summaries: [CertificateSummary]
    /// Positions in the list, in rising order.
    private var positions: [String: [Int]] = [:]

    /// A renewal changes no name, so the table of the `former` index usually still holds.
    init(_ summaries: [CertificateSummary], after former: CertificateIndex? = nil) {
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
    func choice(for host: String, at now: Int64) -> [Int] {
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
    func latestEnd(of name: String) -> Int64? {
        positions[name]?.map { summaries[$0] }.filter { !$0.hostNames.isEmpty }.map(\.validity.notAfter).max()
    }
}
