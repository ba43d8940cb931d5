// A lane at the clients' end. It opens streams while it has flows, and returns to the agent that has their sockets.
//
// Any router or load balancer on the way may choose another agent. The lane then tries again, and holds the wrong streams open meanwhile so
// that their agents count as busy.

import PikoBase
import PikoReactor

/// One of a port's lanes.
final class PortLane: Lane {
    /// Nil once the lane has ended.
    private var port: DatagramPort?
    /// The agent of the last stream. Zero: any will do.
    var agent: UInt64 = 0
    /// The client in whose name the next stream is opened.
    var client: DatagramPath?
    private var streams: [FrameStream] = []
    private var isOpening = false
    private var isLeaving = false
    private var isFinishing = false
    private var search: (until: UInt64, held: [FrameStream])?
    private var failures = 0
    /// After a stall, the next streams may take the same dead path. This many get only `hastyTime` for their greeting.
    private var hastyTries = 0
    private var attachedAt: UInt64 = 0
    private lazy var retry = CallbackTimer(context.loop) { [unowned self] in open() }

    private static let searchMax = 12
    private static let hastyTime = Duration.seconds(1)
    private static let hastyTriesMax = 8

    init(_ port: DatagramPort, secret: UInt64) {
        self.port = port
        super.init(port.context, secret: secret)
    }

    override func receive(_ datagram: Span<UInt8>, flow: UInt64) { port?.reply(datagram, flow: flow, from: self) }

    override func replace(_ old: FrameStream) {
        guard old === stream else { return }
        isLeaving = true
        openLater()
    }

    override func streamStalled() { hastyTries = Self.hastyTriesMax }

    /// Opens a stream if one is needed.
    func open() {
        guard stream == nil || isLeaving, !isOpening, !isFinishing, flowCount > 0, !retry.isScheduled else { return }
        guard let owner = port?.owner, let client else { return }
        isOpening = true
        let started = context.now
        owner.openStream(for: client) { [self] channel, early in
            guard let channel, port != nil else {
                channel?.abort()
                isOpening = false
                return openLater()
            }
            let new = FrameStream(context, channel, started: started) { [self] in ended($0) }
            streams.append(new)
            let time = hastyTries > 0 ? Self.hastyTime : FrameStream.openTime
            hastyTries = max(0, hastyTries - 1)
            new.start(early: early.span, expecting: .greeting, within: time) { [self] in greeted($0, by: $1) }
        }
    }

    private func greeted(_ new: FrameStream, by other: UInt64) {
        isOpening = false
        let (until, held) = search.take() ?? (context.now + second, [])
        if agent != 0, other != agent, held.count < Self.searchMax, context.now < until, flowCount > 0, !isFinishing {
            search = (until, held + [new])
            return retry.schedule(after: .zero)
        }
        (agent, isLeaving, attachedAt) = (other, false, context.now)
        hastyTries = 0
        new.say(.open, secret)
        attach(new)
        for wrong in held { wrong.abort() }
        if isFinishing { attach(nil) }
    }

    private func ended(_ old: FrameStream) {
        streams.removeAll { $0 === old }
        if !old.wasGreeted {
            isOpening = false
            port?.owner?.streamWasNotGreeted()
            // The held streams may be what exhausts a quota.
            if let held = search?.held {
                search = (0, [])
                for wrong in held { wrong.abort() }
            }
        }
        if isFinishing, streams.isEmpty { return abort() }
        if stream == nil || isLeaving { openLater() }
    }

    /// Waits longer each time that no stream has lasted.
    private func openLater() {
        guard port != nil, !isOpening, !retry.isScheduled else { return }
        if attachedAt != 0, context.now - exchange(&attachedAt, with: 0) > 100 * millisecond { failures = 0 }
        retry.schedule(after: .milliseconds((1 << failures) - 1))
        failures = min(failures + 1, 10)
    }

    /// Ends once the datagrams on their way have arrived.
    func finish() {
        isFinishing = true
        flush()
        attach(nil)
        for unused in streams where unused.lane == nil && (unused.wasGreeted || isQueueEmpty) { unused.abort() }
        if streams.isEmpty { abort() }
    }

    func abort() {
        (port, search) = (nil, nil)
        retry.cancel()
        for stream in exchange(&streams, with: []) { stream.abort() }
        discard(olderThan: 0)
    }
}
