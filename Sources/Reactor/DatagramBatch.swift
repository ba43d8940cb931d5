// Receives and sends datagrams in batches, without an allocation for each.

internal import Glibc
public import PikoBase
internal import PikoCIOCore

/// A client's address, and the address of ours that it sent to.
public struct DatagramPath: Equatable, Sendable {
    public var peer: IPAddress
    public var local: IPAddress
    /// The zone of a link-local peer.
    public var scope: UInt32
    public var port: UInt16

    public init(peer: IPAddress, port: UInt16, local: IPAddress, scope: UInt32 = 0) {
        (self.peer, self.port, self.local, self.scope) = (peer, port, local, scope)
    }
}

/// The buffers that all UDP sockets of a loop share.
@safe
public final class DatagramBatch {
    public static let countMax = Int(CIO_BATCH_MAX)

    private let core: OpaquePointer
    /// The socket of the datagrams that wait for `flush`, or -1.
    private var sender: Int32 = -1
    private var lost = 0

    public init() { unsafe core = cio_batch_create() }

    deinit { unsafe cio_batch_destroy(core) }

    /// Binds a socket with large buffers.
    public static func bind(_ address: SocketAddress) throws(SystemError) -> OwnedDescriptor {
        let socket = try DatagramSocket.bind(address)
        cio_datagram_enlarge(socket.raw)
        return socket
    }

    public static func isIPv6(_ socket: Int32) -> Bool { SocketAddress.isIPv6(socket) }

    /// Replaces the received datagrams, and returns their number. Nil: the peer of a connected socket is unreachable.
    public func receive(from socket: Int32) -> Int? {
        let count = unsafe cio_batch_receive(core, socket)
        return count == -ECONNREFUSED || count == -EHOSTUNREACH || count == -ENETUNREACH ? nil : Int(max(count, 0))
    }

    public func withDatagram(_ index: Int, _ body: (Span<UInt8>) -> Void) {
        var length: UInt32 = 0
        let start = unsafe cio_batch_bytes(core, UInt32(index), &length)
        let bytes = unsafe UnsafeBufferPointer(start: start, count: Int(length))
        body(unsafe Span(_unsafeElements: bytes))
    }

    public func path(_ index: Int) -> DatagramPath {
        let path = unsafe cio_batch_path(core, UInt32(index))
        return DatagramPath(
            peer: IPAddress(high: path.peer.high, low: path.peer.low), port: path.port,
            local: IPAddress(high: path.local.high, low: path.local.low), scope: path.scope)
    }

    /// Queues a datagram for a connected socket, which must stay open until `flush`.
    public func send(_ bytes: Span<UInt8>, on socket: Int32) {
        precondition(bytes.count < 65_536, "not a datagram")
        if socket != sender { sendQueued() }
        while unsafe !bytes.withUnsafeBufferPointer({ unsafe cio_batch_add(core, $0.baseAddress, $0.count) }) { sendQueued() }
        sender = socket
    }

    /// Queues an answer, from the address that the client asked.
    public func send(_ bytes: Span<UInt8>, on socket: Int32, isIPv6: Bool, along path: DatagramPath) {
        send(bytes, on: socket)
        let (peer, local) = (cio_ip(high: path.peer.high, low: path.peer.low), cio_ip(high: path.local.high, low: path.local.low))
        unsafe cio_batch_address(core, cio_path(peer: peer, local: local, scope: path.scope, port: path.port), isIPv6)
    }

    /// Sends what is queued. Returns how many datagrams the kernel has refused since the last call.
    public func flush() -> Int {
        sendQueued()
        return exchange(&lost, with: 0)
    }

    private func sendQueued() { if sender >= 0 { lost += Int(unsafe cio_batch_send(core, exchange(&sender, with: -1))) } }

    /// Calls `body` with the tags of up to `countMax` readable sockets.
    public func forEachReadable(in group: DatagramGroup, _ body: (Int) -> Void) {
        let count = unsafe cio_group_poll(group.descriptor.raw, core)
        for index in 0..<count { body(Int(unsafe cio_group_tag(core, index))) }
    }
}

/// Connected UDP sockets that take one handle of the loop together. Unlike a `ReadinessSource` for each, they need no rearming.
public final class DatagramGroup {
    /// Readable while one of the sockets is.
    public let descriptor: OwnedDescriptor

    public init() throws(SystemError) { descriptor = OwnedDescriptor(try cio_group_create().orThrow("watch UDP sockets")) }

    /// A new socket, which leaves the group when it is closed.
    public func connect(to address: SocketAddress, tag: Int) throws(SystemError) -> OwnedDescriptor {
        let result = unsafe address.withKernelAddress { unsafe cio_group_connect(descriptor.raw, $0, $1, UInt32(tag)) }
        return OwnedDescriptor(try result.orThrow("open a UDP socket"))
    }
}
