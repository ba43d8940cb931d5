// The keys, requests and challenge certificates that ACME (RFC 8555) needs. By libcrypto.

internal import PikoCTLS

/// Each function returns nil if its input is unusable. Keys are P-256, as PEM.
package enum ACMECrypto {
    package static func newKey() -> [UInt8]? { unsafe output([]) { _, _, out in unsafe ctls_acme_key(out) } }

    /// The public point's x and y, 32 bytes each.
    package static func point(of key: [UInt8]) -> [UInt8]? { unsafe output(key, ctls_acme_point) }

    /// A certificate request, as DER.
    package static func request(for name: String, key: [UInt8]) -> [UInt8]? {
        unsafe output(key) { unsafe ctls_acme_request($0, $1, name, $2) }
    }

    /// A key and a certificate that answer tls-alpn-01.
    package static func challengeCertificate(for name: String, authorization: String) -> [UInt8]? {
        unsafe output(Array(authorization.utf8)) { unsafe ctls_acme_challenge($0, $1, name, $2) }
    }

    /// A certificate for a domain and its wildcard, as PEM. It is no CA.
    package static func selfSignedCertificate(for domain: String, key: [UInt8]) -> [UInt8]? {
        unsafe output(key) { unsafe ctls_acme_self_signed($0, $1, domain, $2) }
    }

    /// The two parts that identify a certificate in RFC 9773.
    package static func identity(of certificate: [UInt8]) -> (issuer: [UInt8], serial: [UInt8])? {
        guard let issuer = unsafe output(certificate, ctls_acme_issuer), let serial = unsafe output(certificate, ctls_acme_serial) else {
            return nil
        }
        return (issuer, serial)
    }

    /// A server's context from one text that holds a key and a chain.
    package static func context(_ pem: SecretBytes, name: String) throws(TLSError) -> TLSContext {
        try TLSContext(server: ParsedCertificate(keyAndChain: pem), name: name)
    }

    private static func output(_ input: [UInt8], _ make: (UnsafePointer<UInt8>?, Int, UnsafeMutablePointer<UInt8>?) -> Int) -> [UInt8]? {
        let bytes = unsafe [UInt8](unsafeUninitializedCapacity: Int(CTLS_ACME_BYTES)) { out, count in
            let start = out.baseAddress
            count = unsafe input.withUnsafeBufferPointer { unsafe make($0.baseAddress, $0.count, start) }
        }
        return bytes.isEmpty ? nil : bytes
    }
}
