// Standard input and output as one socket. They may be files or terminals, and other processes share their flags, so a loop can't
// drive them. Two threads copy with blocking calls instead.

internal import Glibc

/// Connects standard input and output to a loop.
public enum StandardStreams {
    /// Returns a socket that receives standard input and sends to standard output, and one that becomes readable when all output is
    /// written. It delivers a byte first if the output failed.
    public static func open() throws(SystemError) -> DescriptorPair {
        var data = try Sockets.pair(.stream)
        var done = try Sockets.pair(.stream)
        let (socket, signal) = (data.takeSecond().take(), done.takeSecond().take())
        try GuestThread.start {
            _ = copy(from: 0, to: socket)
            shutdown(socket, Int32(SHUT_WR))
        }
        try GuestThread.start {
            if !copy(from: socket, to: 1) { _ = send([1], count: 1, to: signal) }
            // Nobody types on after the service has ended.
            if isatty(0) == 1 { shutdown(socket, Int32(SHUT_WR)) }
            // The reader must see the end even if standard input is the same socket. The number stays taken.
            shutdown(1, Int32(SHUT_WR))
            dup2(socket, 1)
            close(signal)
        }
        return DescriptorPair(data.takeFirst().take(), done.takeFirst().take())
    }

    /// Copies until the source ends or fails. Returns false if the target fails.
    private static func copy(from source: Int32, to target: Int32) -> Bool {
        var buffer = [UInt8](repeating: 0, count: 65_536)
        while true {
            let count = unsafe buffer.withUnsafeMutableBytes { unsafe read(source, $0.baseAddress, $0.count) }
            if count < 0, waits(for: POLLIN, on: source) { continue }
            guard count > 0 else { return true }
            guard send(buffer, count: count, to: target) else { return false }
        }
    }

    private static func send(_ buffer: [UInt8], count: Int, to target: Int32) -> Bool {
        var sent = 0
        while sent < count {
            let written = unsafe buffer[sent..<count].withUnsafeBytes { unsafe write(target, $0.baseAddress, $0.count) }
            if written >= 0 { sent += written } else if !waits(for: POLLOUT, on: target) { return false }
        }
        return true
    }

    /// After a failed call: waits until it can be repeated. Returns false if it can't.
    private static func waits(for event: Int32, on descriptor: Int32) -> Bool {
        guard errno == EAGAIN || errno == EINTR else { return false }
        var watched = pollfd(fd: descriptor, events: Int16(event), revents: 0)
        _ = unsafe poll(&watched, 1, -1)
        return true
    }
}
