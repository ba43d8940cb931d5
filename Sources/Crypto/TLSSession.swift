// One TLS connection on a non-blocking socket that somebody else owns and reads.

internal import PikoCTLS

/// How far a call came.
public enum TLSProgress: Equatable, Sendable {
    /// Done; of reading and writing so many bytes, at least one.
    case done(Int)
    /// To be called again with more input, or when the socket is writable (writing: with the same bytes in front).
    case wantsRead, wantsWrite
    /// The peer said that nothing more comes.
    case ended
    /// The peer's bytes ended without its having said so: some may be missing.
    case truncated
    case reset
    /// The session is broken; `TLSSession.failure` says why.
    case failed
    /// The same: the client speaks HTTP without TLS.
    case plainHTTP
}

/// A TLS connection.
@safe
public final class TLSSession {
    let core: OpaquePointer
    /// Outlives the session.
    package let context: TLSContext
    private var sink: ((Span<UInt8>) -> Void)?

    /// A session that writes to a connected socket until `leaveSocket`. `name`: the server's host name or address, for clients: the
    /// server must prove to have it. Nil: there is no memory.
    public init?(_ context: TLSContext, descriptor: Int32, name: String? = nil) {
        self.context = context
        let made = unsafe ctls_session_create(context.core, descriptor, name)
        guard let made = unsafe made else { return nil }
        unsafe core = made
    }

    deinit { unsafe ctls_session_free(core) }

    /// Offers HTTP/2 before HTTP/1.1 (ALPN). Call it before the handshake.
    public func offerHTTP2() { unsafe ctls_session_offer_http2(core) }

    /// Offers a link between nodes before HTTP (ALPN). With `keys`, a peer that shares one needs no certificate. Call it before the handshake.
    package func offerLink(_ keys: PreSharedKeys?) { unsafe ctls_session_offer_link(core, keys?.bytes ?? [], keys?.count ?? 0) }

    package var agreedOnLink: Bool { agreedProtocol == CTLS_LINK_PROTOCOL }

    /// Offers to leave TLS later (ALPN), which rules out kernel TLS. Call it before the handshake.
    package func offerZeroCopy() { unsafe ctls_session_offer_zero_copy(core) }

    package var agreedOnZeroCopy: Bool { agreedProtocol == CTLS_ZERO_COPY_PROTOCOL && !sendsInKernel }

    /// Lets a client name protocols other than HTTP (ALPN). Call it before the handshake.
    package func takeAnyProtocol() { unsafe ctls_session_take_any_protocol(core) }

    /// Bytes that only the two ends of this connection know. Nil before TLS 1.3.
    package var binding: [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: Int(CTLS_BINDING_BYTES))
        return unsafe ctls_session_binding(core, &bytes) ? bytes : nil
    }

    /// From now on, records go to `take`, and the socket is not used again.
    public func leaveSocket(for take: @escaping (Span<UInt8>) -> Void) {
        sink = take
        let callback: ctls_sink = { user, bytes, count in
            let buffer = unsafe UnsafeBufferPointer(start: bytes, count: count)
            unsafe Unmanaged<TLSSession>.fromOpaque(user!).takeUnretainedValue().sink?(Span(_unsafeElements: buffer))
        }
        unsafe ctls_session_leave_socket(core, callback, Unmanaged.passUnretained(self).toOpaque())
    }

    /// No more input will come.
    public func endInput() { unsafe ctls_session_end_input(core) }

    /// Goes on with the handshake. Moves `offset` past the input that it used.
    public func handshake(_ input: Span<UInt8>, at offset: inout Int) -> TLSProgress {
        lend(input, at: &offset) { Int(unsafe ctls_session_handshake(core)) }
    }

    /// Decrypts one record into the bytes, which must have room for it. Moves `offset` past the input that it used.
    public func read(_ input: Span<UInt8>, at offset: inout Int, into bytes: inout MutableSpan<UInt8>) -> TLSProgress {
        unsafe bytes.withUnsafeMutableBufferPointer { buffer in
            lend(input, at: &offset) { unsafe ctls_session_read(core, buffer.baseAddress, buffer.count) }
        }
    }

    private func lend(_ input: Span<UInt8>, at offset: inout Int, to call: () -> Int) -> TLSProgress {
        let (result, unread): (Int, Int) = unsafe input.extracting(offset...).withUnsafeBufferPointer { buffer in
            unsafe ctls_session_lend(core, buffer.baseAddress, buffer.count)
            return (call(), unsafe ctls_session_lend(core, nil, 0))
        }
        offset = input.count - unread
        return Self.progress(result)
    }

    /// Writes a part of the bytes, of which there is at least one.
    public func write(_ bytes: Span<UInt8>) -> TLSProgress {
        unsafe bytes.withUnsafeBufferPointer { buffer in
            Self.progress(unsafe ctls_session_write(core, buffer.baseAddress, buffer.count))
        }
    }

    /// Makes the next write change the sending key first. False: not possible, as with TLS 1.2 or kernel TLS.
    public func renewKey() -> Bool { unsafe ctls_session_renew_key(core) }

    /// Tells the peer that nothing more comes. Reading goes on.
    public func finish() -> TLSProgress { Self.progress(Int(unsafe ctls_session_finish(core))) }

    /// Why the session is broken, for people.
    public var failure: String { unsafe String(cString: ctls_session_text(core)) }

    /// "TLSv1.2" or "TLSv1.3".
    public var version: String { unsafe String(cString: ctls_session_version(core)) }

    public var cipher: String { unsafe String(cString: ctls_session_cipher(core)) }

    /// The protocol that was agreed upon (ALPN); "" when the client named none.
    public var agreedProtocol: String {
        var name: UnsafePointer<UInt8>?
        var length: UInt32 = 0
        unsafe ctls_session_protocol(core, &name, &length)
        return unsafe String(decoding: UnsafeBufferPointer(start: name, count: Int(length)), as: UTF8.self)
    }

    /// The host that the client asked for.
    public var host: String? { unsafe ctls_session_host(core).map { unsafe String(cString: $0) } }

    public var isResumed: Bool { unsafe ctls_session_is_resumed(core) }

    /// Whether that context is for this session's port, and would not accept its client's certificate.
    package func isRefused(by judge: TLSContext) -> Bool {
        guard judge.portName == context.portName else { return false }
        return unsafe !ctls_session_is_trusted(core, judge.core)
    }

    /// Whether the kernel makes the records that are sent.
    public var sendsInKernel: Bool { unsafe ctls_session_sends_in_kernel(core) }

    /// Whether `sendsInKernel` is final although the handshake still waits for the client.
    package var hasSentFinished: Bool { unsafe ctls_session_has_sent_finished(core) }

    private static func progress(_ result: Int) -> TLSProgress {
        if result >= 0 { return .done(result) }
        switch Int32(result) {
        case CTLS_WANTS_READ.rawValue: return .wantsRead
        case CTLS_WANTS_WRITE.rawValue: return .wantsWrite
        case CTLS_ENDED.rawValue: return .ended
        case CTLS_TRUNCATED.rawValue: return .truncated
        case CTLS_RESET.rawValue: return .reset
        case CTLS_PLAIN_HTTP.rawValue: return .plainHTTP
        default: return .failed
        }
    }
}
