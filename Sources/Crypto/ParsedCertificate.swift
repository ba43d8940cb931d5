// A certificate and its key in OpenSSL's form. Parsing a pair takes about 2 ms, so a process with many parses as few as it can.

internal import PikoCTLS

/// A certificate with its chain, and a private key that fits it.
@safe
public final class ParsedCertificate {
    let core: OpaquePointer
    /// The certificate's names can't be longer than its text.
    private let textBytes: Int

    public convenience init(_ pair: TLSCertificate) throws(TLSError) {
        try self.init(chain: SecretBytes(copying: pair.certificate.span), key: pair.key)
    }

    /// From one text that holds both.
    package convenience init(keyAndChain text: SecretBytes) throws(TLSError) { try self.init(chain: text, key: text) }

    private init(chain: SecretBytes, key: SecretBytes) throws(TLSError) {
        var fault = ctls_fault()
        let made = unsafe chain.withSpan { chain in
            unsafe chain.withUnsafeBufferPointer { chain in
                unsafe key.withSpan { key in
                    unsafe key.withUnsafeBufferPointer { key in
                        unsafe ctls_pair_read(chain.baseAddress, chain.count, key.baseAddress, key.count, &fault)
                    }
                }
            }
        }
        guard let made = unsafe made else { throw TLSContext.error(fault) }
        unsafe core = made
        textBytes = chain.count
    }

    deinit { unsafe ctls_pair_free(core) }

    package var summary: CertificateSummary {
        var text = [UInt8](repeating: 0, count: textBytes)
        func names(_ length: Int) -> [String] {
            text.prefix(length).split(separator: UInt8(ascii: " ")).map { String(decoding: $0, as: UTF8.self).lowercased() }
        }
        let hostBytes = unsafe ctls_pair_host_names(core, &text, textBytes)
        let hostNames = names(hostBytes)
        let commonBytes = unsafe ctls_pair_common_name(core, &text, textBytes)
        return CertificateSummary(hostNames: hostNames, commonName: names(commonBytes).first ?? "", validity: validity(withChain: false))
    }

    /// With the chain, it is that of the first certificate to expire.
    func validity(withChain: Bool) -> CertificateValidity {
        let dates = unsafe ctls_pair_validity(core, withChain)
        return CertificateValidity(notBefore: dates.not_before, notAfter: dates.not_after)
    }
}
