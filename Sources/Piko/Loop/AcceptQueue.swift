// The tunnel service whose streams go to the application as connections.

internal import PikoMemory
internal import PikoReactor
internal import PikoTunnels

/// Holds a listener's new connections until the application takes them.
final class AcceptQueue: TunnelService, @unchecked Sendable {
    private let loop: Loop
    private let configuration: PikoConfiguration
    private let overloaded: () -> Void
    private let changed: Condition
    private var waiting: [PikoConnection] = []
    /// Counts waiting connections too.
    private var openCount: Int = 0
    private var isClosed: Bool = false

    init(loop: Loop, configuration: PikoConfiguration, overloaded: @escaping () -> Void) {
        self.loop = loop
        self.configuration = configuration
        self.overloaded = overloaded
        changed = Condition(loop)
        super.init()
    }

    override var needsClients: Bool { true }

    override func serve(_ stream: consuming IncomingStream) {
        let (channel, owner): (Channel, any StreamOwner) = (stream.channel, stream.owner)
        let end: ChannelEnd = ChannelEnd(channel, socket: channel, early: stream.early.span, loop: loop, flushTime: configuration.timeout)
        owner.add(end)
        owner.exchangeBegan()
        owner.becameRaw()
        // A connection that broke while waiting is no longer open, but it still takes room in the queue.
        guard !isClosed, max(openCount, waiting.count) < configuration.maxConnections else {
            if !isClosed { overloaded() }
            channel.abort()
            return owner.remove(end)
        }
        openCount += 1
        end.released = { [self] in
            openCount -= 1
            owner.remove(end)
        }
        waiting.append(PikoConnection(end, clientAddress: stream.client?.description))
        changed.signal()
    }

    override func close() {
        isClosed = true
        changed.signal()
    }

    /// Returns nil when the queue is closed or the task is cancelled.
    @LoopActor
    func next() async -> PikoConnection? {
        while !Task.isCancelled {
            if !waiting.isEmpty { return waiting.removeFirst() }
            if isClosed { break }
            await changed.wait { !waiting.isEmpty || isClosed }
        }
        return nil
    }

    /// Resets the waiting connections and declines new ones, because nobody will take them.
    @LoopActor
    func discard() {
        close()
        for connection in exchange(&waiting, with: []) { connection.end.abort() }
    }
}
