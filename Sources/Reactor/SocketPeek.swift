// Looks at a socket that is in no event loop yet.

internal import Glibc

/// Reads without consuming.
public enum SocketPeek {
    /// Copies the first unread bytes into the buffer, and returns their number.
    public static func read(_ descriptor: Int32, into buffer: inout [UInt8]) -> Int {
        let room = buffer.count
        let count = unsafe recv(descriptor, &buffer, room, Int32(MSG_PEEK) | Int32(MSG_DONTWAIT))
        return max(0, count)
    }
}
