// A listening Unix socket that only this process can reach. It has no name in the file system, so a crash leaves nothing behind.

internal import PikoCIOCore

/// The socket, and the path by which this process connects to it.
public final class PrivateSocket {
    private var listening: OwnedDescriptor?
    private let name: OwnedDescriptor

    /// `folder` holds the socket's name for a moment.
    public init(in folder: String) throws(SystemError) {
        let own = "\(folder)/piko-\(String(Random.number(), radix: 36))"
        try FileContents.makePrivateDirectory(own)
        defer {
            FileContents.remove(own + "/s")
            FileContents.removeDirectory(own)
        }
        let socket = try Listener.bindUnix(own + "/s", mode: 0o600)
        let number = try unsafe cio_open_name(own + "/s").orThrow("open \(own)/s")
        name = OwnedDescriptor(number)
        listening = consume socket
    }

    public var path: String { "/proc/self/fd/\(name.raw)" }

    /// Starts to accept. Call it once.
    public func listen(_ loop: Loop, delegate: ListenerDelegate) throws(SystemError) -> Listener {
        try Listener(loop, adopting: listening.take()!, delegate: delegate)
    }
}
