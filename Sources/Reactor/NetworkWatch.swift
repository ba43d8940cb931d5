// Changes of this machine's addresses and routes, as the kernel tells them (rtnetlink). In a container, only those of the container are told.
internal import Glibc
public import PikoBase
internal import PikoCIOCore

/// Calls a handler when the machine's addresses or routes have changed.
public final class NetworkWatch {
    private let descriptor: OwnedDescriptor
    private var source: ReadinessSource?
    private var timer: CallbackTimer?

    /// Several changes that come together are told once.
    private static let settleTime = Duration.milliseconds(300)

    public init(_ loop: Loop, changed: @escaping () -> Void) throws(SystemError) {
        let opened = cio_network_watch()
        guard opened >= 0 else { throw SystemError(code: -opened, call: "watch the network") }
        descriptor = OwnedDescriptor(opened)
        let timer = CallbackTimer(loop, changed)
        self.timer = timer
        source = try ReadinessSource(loop, readable: opened) {
            cio_network_read(opened)
            if !timer.isScheduled { timer.schedule(after: Self.settleTime) }
        }
    }

    deinit { source?.close() }
}

extension SocketAddress {
    /// This machine's addresses on links that are up and have a carrier. Empty if the kernel does not say.
    package static var onRunningLinks: [IPAddress] {
        var list: UnsafeMutablePointer<ifaddrs>? = nil
        guard unsafe getifaddrs(&list) == 0 else { return [] }
        defer { unsafe freeifaddrs(list) }
        var found: [IPAddress] = []
        var next = unsafe list
        while let entry = unsafe next?.pointee {
            unsafe next = entry.ifa_next
            guard unsafe entry.ifa_flags & UInt32(IFF_RUNNING) != 0, let address = unsafe entry.ifa_addr else { continue }
            let isIPv6 = unsafe Int32(address.pointee.sa_family) == AF_INET6
            var storage = sockaddr_storage()
            unsafe memcpy(&storage, address, isIPv6 ? MemoryLayout<sockaddr_in6>.size : MemoryLayout<sockaddr_in>.size)
            if let ip = SocketAddress(storage: storage)?.ip { found.append(ip) }
        }
        return found
    }

    /// The address that a connection to the peer would come from now; nil: there is no way to it.
    public static func source(towards peer: SocketAddress) -> IPAddress? {
        var storage = sockaddr_storage()
        var length = socklen_t(0)
        let result = unsafe peer.withKernelAddress { pointer, size in unsafe cio_network_source(pointer, size, &storage, &length) }
        return result == 0 ? SocketAddress(storage: storage)?.ip : nil
    }
}
