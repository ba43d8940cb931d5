// What the TLS connections of a port, or to a server, have in common: certificates, whom to trust, the keys of tickets.
//
// Everything comes as PEM bytes: whoever may read files gives their contents. A context belongs to one thread, with the
// sessions that are made of it.

internal import PikoCTLS

/// What is wrong with what a context was made of.
public struct TLSError: Error, Equatable, Sendable, CustomStringConvertible {
    /// Which part is at fault.
    public enum Part: Sendable, Equatable {
        case certificate, key, authorities
        /// OpenSSL itself.
        case library
    }

    public var part: Part
    public var description: String

    public init(part: Part, description: String) {
        self.part = part
        self.description = description
    }
}

/// A certificate with its chain behind it, and its private key, both PEM.
public struct TLSCertificate: Sendable {
    public var certificate: [UInt8]
    public var key: SecretBytes

    public init(certificate: [UInt8], key: SecretBytes) {
        self.certificate = certificate
        self.key = key
    }
}

/// Whose certificates a client takes.
public enum TLSTrust: Sendable, Equatable {
    /// Those that the system trusts, which are read from its files.
    case system
    /// Those that are given (PEM), and what they signed.
    case authorities([UInt8])
    /// The same, but parsed only when a server first shows a certificate. For a bundle that another process has checked.
    case checkedAuthorities([UInt8])
    /// Any.
    case everyone
}

/// The settings of many connections.
@safe
public final class TLSContext {
    let core: OpaquePointer
    public let isServer: Bool
    /// Empty for a client.
    let portName: String
    /// A client's `server_name` setting. Empty: the host that it connects to.
    public var configuredName = ""
    /// Whether a connection has failed since the files were last checked. Under TLS 1.3, a client learns only after its handshake
    /// that its certificate was refused, so every failure counts.
    package var hasFailed = false
    /// Reads a client's files again. It returns nil if they are unchanged or unusable.
    package var reread: () -> TLSContext? = { nil }
    private var renewed: TLSContext?
    private var chooser: (_ host: String?) -> [ParsedCertificate] = { _ in [] }

    /// The context for a client's next connection.
    package func latest() -> TLSContext {
        let current = renewed ?? self
        if current.hasFailed || hasFailed { renewed = reread() ?? renewed }
        current.hasFailed = false
        hasFailed = false
        return renewed ?? self
    }

    /// The name that a client sends (SNI) and expects in the certificate when it connects to `host`.
    public func serverName(for host: String) -> String { configuredName.isEmpty ? host : configuredName }

    /// The bytes of one key of tickets, and how many keys are used at most.
    public static let ticketKeyBytes = Int(CTLS_TICKET_KEY_BYTES)
    public static let ticketKeysMax = Int(CTLS_TICKET_KEYS_MAX)

    /// Lets OpenSSL read its files and take its memory now and not later.
    public static func prepare() { ctls_tls_prepare() }

    /// Makes records cheaper. Call it before any use of OpenSSL, and never in the library, because it affects the whole process.
    public static func reuseRecordBuffers() { ctls_reuse_record_buffers() }

    /// For servers. Clients get the certificate unless `chooseCertificates` finds another. With `clientAuthorities` (PEM) a
    /// client must have a certificate that they signed. Sessions are resumed at ports of the same `name` and authorities only.
    public init(
        server certificate: ParsedCertificate?, clientAuthorities: [UInt8]? = nil, name: String
    ) throws(TLSError) {
        unsafe core = try Self.make(isServer: true)
        isServer = true
        portName = name
        if let certificate { try use(certificate) }
        if let clientAuthorities { try trust(clientAuthorities) }
        let identity = MessageAuthentication(key: Array("piko TLS sessions".utf8)).code(
            for: (Array(name.utf8) + [0] + (clientAuthorities ?? [])).span)
        unsafe identity.withUnsafeBufferPointer { unsafe ctls_context_identity(core, $0.baseAddress) }
    }

    /// For clients, with a certificate of their own or without.
    public init(clientTrusting trust: TLSTrust, certificate: TLSCertificate? = nil) throws(TLSError) {
        unsafe core = try Self.make(isServer: false)
        isServer = false
        portName = ""
        if let certificate { try use(ParsedCertificate(certificate)) }
        switch trust {
        case .system: try trustSystem()
        case .authorities(let bytes): try self.trust(bytes)
        case .checkedAuthorities(let bytes):
            var fault = ctls_fault()
            if unsafe !ctls_context_trust_later(core, bytes, bytes.count, &fault) { throw Self.error(fault) }
        case .everyone: unsafe ctls_context_trust_everyone(core)
        }
    }

    deinit { unsafe ctls_context_free(core) }

    /// Adds the system's authorities to those that a client trusts.
    package func trustSystem() throws(TLSError) {
        var fault = ctls_fault()
        if unsafe !ctls_context_trust_system(core, &fault) { throw Self.error(fault) }
    }

    /// From now on tickets are made with the first of the keys, and opened with any. No key: there are no tickets.
    public func setTicketKeys(_ keys: [SecretBytes]) {
        var joined: [UInt8] = []
        joined.reserveCapacity(keys.count * Self.ticketKeyBytes)
        for key in keys.prefix(Self.ticketKeysMax) {
            precondition(key.count == Self.ticketKeyBytes, "a key of tickets of a wrong length")
            key.withSpan { span in for index in span.indices { joined.append(span[index]) } }
        }
        let count = joined.count / Self.ticketKeyBytes
        unsafe joined.withUnsafeBufferPointer { unsafe ctls_context_ticket_keys(core, $0.baseAddress, count) }
        SecretBytes.wipe(&joined)
    }

    /// Asks for a server's certificates during each full handshake. The first one that the client supports is used, and the context's
    /// own if there are none. The host is in lower case.
    package func chooseCertificates(with chooser: @escaping (_ host: String?) -> [ParsedCertificate]) {
        self.chooser = chooser
        let choose: ctls_chooser = { user, session, host in
            guard let user = unsafe user else { return false }
            let context = unsafe Unmanaged<TLSContext>.fromOpaque(user).takeUnretainedValue()
            var name: String?
            if let host = unsafe host { name = unsafe String(cString: host) }
            for certificate in context.chooser(name).reversed() {
                let isTaken = withExtendedLifetime(certificate) { unsafe ctls_session_use(session, certificate.core) }
                if !isTaken { return false }
            }
            return true
        }
        unsafe ctls_context_choose_with(core, choose, Unmanaged.passUnretained(self).toOpaque())
    }

    /// Accepts only the protocol acme-tls/1 (RFC 8737) from now on.
    public func answerOnlyChallenges() { unsafe ctls_context_only_challenges(core) }

    /// Also accepts the TLS of old devices, such as printers and switches. Only for a client that verifies nothing.
    public func acceptLegacyServers() { unsafe ctls_context_accept_legacy(core) }

    /// Speaks TLS 1.2 and nothing newer: for tests.
    public func limitToTLS12() {
        let isTaken = unsafe ctls_context_limit_to_1_2(core)
        precondition(isTaken, "OpenSSL has no TLS 1.2")
    }

    private static func make(isServer: Bool) throws(TLSError) -> OpaquePointer {
        var fault = ctls_fault()
        guard let made = unsafe ctls_context_create(isServer, &fault) else { throw error(fault) }
        return unsafe made
    }

    /// Throws if the system's policy refuses the certificate.
    func use(_ certificate: ParsedCertificate) throws(TLSError) {
        var fault = ctls_fault()
        let isTaken = withExtendedLifetime(certificate) { unsafe ctls_context_use(core, certificate.core, &fault) }
        if !isTaken { throw Self.error(fault) }
    }

    private func trust(_ authorities: [UInt8]) throws(TLSError) {
        var fault = ctls_fault()
        let isTaken = unsafe authorities.withUnsafeBufferPointer {
            unsafe ctls_context_trust(core, $0.baseAddress, $0.count, &fault)
        }
        if !isTaken { throw Self.error(fault) }
    }

    static func error(_ fault: ctls_fault) -> TLSError {
        let part: TLSError.Part =
            switch fault.part {
            case CTLS_PART_CERTIFICATE.rawValue: .certificate
            case CTLS_PART_KEY.rawValue: .key
            case CTLS_PART_AUTHORITIES.rawValue: .authorities
            default: .library
            }
        let text = unsafe withUnsafeBytes(of: fault.text) { bytes in
            unsafe String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
        }
        return TLSError(part: part, description: text)
    }
}
