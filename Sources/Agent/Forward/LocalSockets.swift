// What `forward` listens on: ports of this machine, which `BoundSockets` opens, and Unix sockets, whose files come and go with it.

internal import PikoBase
internal import PikoConfig
internal import Glibc
internal import PikoReactor

/// Where a forwarder listens.
enum LocalEnd: CustomStringConvertible {
    /// With the port that the kernel chose for 0.
    case port(SocketAddress)
    case unix(SocketFile)

    /// "127.0.0.1:3000" or "unix:/run/app.sock".
    var description: String {
        switch self {
        case .port(let address): address.description
        case .unix(let file): UnixSocketPath(file.path).description
        }
    }
}

extension BoundSockets {
    /// For the user and the group of the process. A port would let everybody on the machine in.
    static let socketMode: UInt32 = 0o660

    /// Opens what `place` names and gives each socket to `use`. The file of a Unix socket takes the place of one that nobody listens on.
    func open(
        _ place: LocalAddress.Place, use: (consuming OwnedDescriptor, LocalEnd) throws(SystemError) -> Void
    ) throws(ProgramError) {
        switch place {
        case .port(let address):
            try open(address) { (descriptor, asked) throws(SystemError) in
                let bound = SocketAddress.name(of: descriptor.raw) ?? asked
                try use(descriptor, .port(bound))
            }
        case .unix(let socket):
            do throws(SystemError) {
                let descriptor = try Listener.bindUnix(socket.path, mode: Self.socketMode)
                guard let file = SocketFile(socket.path) else { throw SystemError(code: ENOENT, call: "listen") }
                try use(descriptor, .unix(file))
            } catch {
                throw ProgramError("\(owner): cannot listen on \(socket): \(Self.reason(error))")
            }
        }
    }

    private static func reason(_ error: SystemError) -> String {
        switch error.code {
        case EADDRINUSE: "another program listens there, or the file is not a socket"
        case ENOENT: "its folder does not exist"
        case EACCES, EPERM, EROFS: "this user can't create files in its folder"
        default: SystemError.text(of: error.code)
        }
    }
}
