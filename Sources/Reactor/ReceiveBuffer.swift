// The kernel lets a fast sender's receive buffer grow to megabytes, and fills it even while nobody reads.

internal import Glibc

/// The receive buffer of a socket.
public enum ReceiveBuffer {
    /// The usual `net.core.rmem_max` permits no larger fixed size.
    private static let sizeMax: Int32 = 425_984

    /// Keeps the buffer at its present size. A smaller one would drop bytes that the peer was allowed to send.
    public static func stopGrowth(_ descriptor: Int32) {
        var size: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        guard unsafe getsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &size, &length) == 0 else { return }
        guard size <= sizeMax else { return }
        // The kernel doubles the value.
        size /= 2
        _ = unsafe setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &size, length)
    }
}
