// The event loop and what all clients share on it.
//
// The classes in this folder are `@unchecked Sendable` under one rule: any thread may hold a reference, but only the loop's
// thread touches their state. Tasks enter through `@LoopActor` methods, and the loop enters through callbacks. A class drops
// its channels and timers when it ends, because its last reference may go away on another thread.

internal import Glibc
internal import PikoBase
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTunnels

/// Created on the loop's thread.
final class Runtime: @unchecked Sendable {
    let context: TunnelContext
    let waker: LoopWaker
    private let thread: pthread_t = pthread_self()
    private var groups: [ObjectIdentifier: TunnelGroup] = [:]
    private var network: NetworkWatch?

    var loop: Loop { context.loop }
    var isCurrentThread: Bool { pthread_self() == thread }

    init() throws(PikoError) {
        // epoll reuses the same receive memory every turn, which makes bulk reads cheaper than with a ring of buffers.
        guard let backend = BackendChoice(rawValue: ProgramEnvironment.variables["PIKO_IO_BACKEND"] ?? "epoll") else {
            throw .invalidConfiguration(reason: "set the environment variable PIKO_IO_BACKEND to auto, io_uring or epoll")
        }
        // Bulk data passes through these buffers rather than through the pump, so they are larger than the agent's.
        var limits: LoopLimits = LoopLimits()
        limits.receiveBuffers = backend == .epoll ? 4 : 32
        limits.receiveBufferBytes = backend == .epoll ? 262_144 : 65_536
        // The application owns stderr. The library reports through events and errors.
        let logger: Logger = Logger(settings: LogSettings(level: .error), clock: { 0 }, sink: LogSink())
        do {
            context = TunnelContext(loop: try Loop(backend: backend, limits: limits), logger: logger)
        } catch {
            throw PikoError(error)
        }
        // The one use of stderr: whoever sets the variable may see no events.
        if let warning = context.loop.backendWarning {
            let line: [UInt8] = Array("Piko: PIKO_IO_BACKEND: \(warning)\n".utf8)
            _ = InheritedOutput.writeReady(descriptor: 2, bytes: line.span)
        }
        waker = context.loop.waker
        // Where netlink is forbidden, keep-alive pings notice a changed address later.
        network = try? NetworkWatch(loop) { [unowned self] in TunnelGroup.networkChanged(Array(groups.values)) }
    }

    /// Reconnects the group's tunnels when this machine's address changes.
    func watch(_ group: TunnelGroup) { groups[ObjectIdentifier(group)] = group }

    func forget(_ group: TunnelGroup) { groups[ObjectIdentifier(group)] = nil }
}
