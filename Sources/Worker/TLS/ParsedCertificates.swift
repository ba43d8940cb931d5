// A certificate stays PEM text until a client asks for its name, so thousands of them cost a worker no time at its start or at a
// renewal. Files and automatic certificates share this table of the parsed ones.

import PikoCrypto

/// A certificate and its key as text, and parsed while it is in the table.
final class LazyCertificate {
    let parse: () throws -> ParsedCertificate
    fileprivate var parsed: ParsedCertificate?
    /// Whether it was used again since it was last in line for eviction.
    fileprivate var isBusy = false

    init(_ pair: TLSCertificate) { parse = { try ParsedCertificate(pair) } }

    init(keyAndChain text: SecretBytes) { parse = { try ParsedCertificate(keyAndChain: text) } }
}

/// Bounds how many certificates are parsed at a time. It keeps none alive, so a replaced key leaves the memory.
final class ParsedCertificates {
    private struct Slot {
        weak var certificate: LazyCertificate?
    }

    private let countMax: Int
    private var slots: [Slot] = []
    /// The next slot in line for eviction.
    private var hand = 0

    /// A parsed pair takes about 15 KiB.
    init(countMax: Int = 2_048) { self.countMax = countMax }

    /// Parses the certificate at its first use. Nil if it is unusable.
    subscript(certificate: LazyCertificate) -> ParsedCertificate? {
        if let parsed = certificate.parsed {
            certificate.isBusy = true
            return parsed
        }
        guard let parsed = try? certificate.parse() else { return nil }
        certificate.parsed = parsed
        if slots.count < countMax {
            slots.append(Slot(certificate: certificate))
        } else {
            evict(for: certificate)
        }
        return parsed
    }

    private func evict(for certificate: LazyCertificate) {
        while let oldest = slots[hand].certificate, oldest.isBusy {
            oldest.isBusy = false
            hand = (hand + 1) % slots.count
        }
        slots[hand].certificate?.parsed = nil
        slots[hand].certificate = certificate
        hand = (hand + 1) % slots.count
    }
}
