// Why a TLS handshake ended, when OpenSSL has found no fault in it.

/// The raw value is the text for the log.
enum HandshakeEnd: String {
    case tooSlow = "the TLS handshake took too long"
    case peerLeft = "the connection ended in the TLS handshake"
    case dismissed = "the server closed the connection in the TLS handshake, because it drains or moves clients to other workers"
    case closed = "the server closed the connection in the TLS handshake"
}
