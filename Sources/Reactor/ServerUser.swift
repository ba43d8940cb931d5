// The user of the server at a control socket. The kernel names it, so the server can't claim to be someone else.

internal import Glibc

/// Lets root use the paths that a server names with no more than that server's rights.
public struct ServerUser {
    private let user: UInt32
    private let group: UInt32

    /// Nil unless it is a connected Unix socket.
    public init?(peerOf socket: Int32) {
        guard let peer = try? Sockets.credentials(of: socket), peer.user != .max else { return nil }
        (user, group) = (peer.user, peer.group)
    }

    /// Runs `body` as that user, with that user's groups. Only root can act as another user.
    public func acting<Value>(_ body: () throws -> Value) throws -> Value {
        if geteuid() == user { return try body() }
        var groups = [gid_t](repeating: 0, count: Int(max(getgroups(0, nil), 0)))
        let (count, ownGroup) = (unsafe getgroups(Int32(groups.count), &groups), getegid())
        let call = "act as the server's user (\(user))"
        guard geteuid() == 0, count >= 0, setgroups(0, nil) == 0 else { throw SystemError(code: EPERM, call: call) }
        defer {
            let isRoot = unsafe seteuid(0) == 0 && setegid(ownGroup) == 0 && setgroups(groups.count, groups) == 0
            precondition(isRoot, "cannot become root again")
        }
        if let entry = unsafe getpwuid(user) { _ = unsafe initgroups(String(cString: entry.pointee.pw_name), group) }
        guard setegid(group) == 0, seteuid(user) == 0 else { throw SystemError(code: errno, call: call) }
        return try body()
    }
}
