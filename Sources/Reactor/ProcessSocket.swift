// A SEQPACKET socket that is named after its process. The name is abstract (unix(7)), so it needs no folder and ends with the process.

internal import Glibc

/// The socket `PROGRAM/PID-NAMESPACE/PID`. Anyone in the network namespace can bind or reach such a name, so both ends check their peer.
package struct ProcessSocket {
    private let process: Int32
    private let name: String

    /// How a user namespace shows every user that it does not map.
    private static let overflowUser: UInt32 = 65_534

    package init(program: String, process: Int32) {
        self.process = process
        // Containers that share a network have the same process IDs.
        var namespace = stat()
        _ = unsafe stat("/proc/self/ns/pid", &namespace)
        name = "\(program)/\(namespace.st_ino)/\(process)"
    }

    package func listen() throws(SystemError) -> OwnedDescriptor {
        let socket = try Self.open(blocks: false)
        let isListening = unsafe withAddress { unsafe bind(socket.raw, $0, $1) } == 0 && Glibc.listen(socket.raw, SOMAXCONN) == 0
        guard isListening else { throw SystemError(code: errno, call: "listen on @\(name)") }
        return socket
    }

    /// Throws ECONNREFUSED unless the process itself listens. With a time limit, each call on the socket blocks for up to that long.
    package func connect(timeLimit: Duration? = nil) throws(SystemError) -> OwnedDescriptor {
        let socket = try Self.open(blocks: timeLimit != nil)
        if let timeLimit { Self.limitCalls(on: socket, to: timeLimit) }
        let result = unsafe withAddress { unsafe Glibc.connect(socket.raw, $0, $1) }
        guard result == 0 else { throw SystemError(code: errno, call: "connect to @\(name)") }
        let listener = try Sockets.credentials(of: socket.raw).process
        guard listener == process else { throw SystemError(code: ECONNREFUSED, call: "connect to @\(name)") }
        return socket
    }

    /// Whether the peer runs as root or as this process's user, and has a process ID here.
    package static func isTrusted(peerOf socket: borrowing OwnedDescriptor) -> Bool {
        guard let peer = try? Sockets.credentials(of: socket.raw), peer.process != 0 else { return false }
        if peer.user == overflowUser, !mapsAllUsers { return false }
        return peer.user == 0 || peer.user == geteuid()
    }

    /// Sends one packet on a socket that is in no loop. A peer that has closed the socket is no error, because it may have answered.
    package static func send(_ bytes: [UInt8], on socket: borrowing OwnedDescriptor) {
        _ = unsafe Glibc.send(socket.raw, bytes, bytes.count, Int32(MSG_NOSIGNAL))
    }

    /// Waits for one packet. It is empty if the peer has closed the socket. Throws EAGAIN at the time limit.
    package static func receive(on socket: borrowing OwnedDescriptor, bytesMax: Int) throws(SystemError) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: bytesMax)
        while true {
            let count = unsafe recv(socket.raw, &bytes, bytesMax, 0)
            if count >= 0 { return Array(bytes.prefix(count)) }
            // The kernel reports a reset once, ahead of the packets that came before it.
            guard errno == EINTR || errno == ECONNRESET else { throw SystemError(code: errno, call: "receive") }
        }
    }

    private static var mapsAllUsers: Bool {
        // A kernel without user namespaces has no such file.
        guard let map = try? FileContents.read("/proc/self/uid_map", bytesMax: 1 << 16) else { return true }
        let count = map.split { $0 <= UInt8(ascii: " ") }.last ?? []
        return count.elementsEqual("\(UInt32.max)".utf8)
    }

    private static func open(blocks: Bool) throws(SystemError) -> OwnedDescriptor {
        let type = SOCK_SEQPACKET.rawValue | SOCK_CLOEXEC.rawValue | (blocks ? 0 : SOCK_NONBLOCK.rawValue)
        let number = socket(AF_UNIX, Int32(type), 0)
        guard number >= 0 else { throw SystemError(code: errno, call: "socket") }
        return OwnedDescriptor(number)
    }

    private static func limitCalls(on socket: borrowing OwnedDescriptor, to time: Duration) {
        var limit = timeval(tv_sec: Int(time.components.seconds), tv_usec: 0)
        for option in [SO_SNDTIMEO, SO_RCVTIMEO] {
            _ = unsafe setsockopt(socket.raw, SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
        }
    }

    private func withAddress(_ call: (UnsafePointer<sockaddr>, socklen_t) -> Int32) -> Int32 {
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        let path: [UInt8] = [0] + Array(name.utf8)
        unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: path) }
        let length = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
        return unsafe withUnsafePointer(to: &address) { pointer in
            unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { unsafe call($0, length) }
        }
    }
}
