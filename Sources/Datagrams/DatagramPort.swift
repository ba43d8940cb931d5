// A UDP socket for clients, at a worker or in `piko forward`. It sorts datagrams into flows and lanes, and answers only the addresses in its
// table.

import PikoBase
package import PikoReactor
package import PikoTelemetry

/// Decides who may use a port, and leads its streams to the endpoint.
package protocol DatagramPortOwner: AnyObject {
    /// Why the client may not begin a flow, or nil.
    func refusal(of client: DatagramPath) -> UDPCounter?
    /// Calls `done` once, with a stream to an agent and the bytes already read from it, or with nil.
    func openStream(for client: DatagramPath, done: @escaping (Channel?, [UInt8]) -> Void)
    func streamWasNotGreeted()
    func flowEnded(_ flow: Flow)
}

/// Reads the socket until `close` or `handOver`.
package final class DatagramPort {
    let context: DatagramContext
    package weak var owner: (any DatagramPortOwner)?
    private let socket: OwnedDescriptor
    private let isIPv6: Bool
    private var source: ReadinessSource?
    #if !DEBUG
    @safe @exclusivity(unchecked)
    #endif
    private var table = FlowTable()
    private var keys: FlowKeys?
    private var drops = SocketDrops()
    private var lanes: [PortLane] = []
    private lazy var ticker = CallbackTimer(context.loop) { [unowned self] in tick() }

    package init(_ context: DatagramContext, socket: consuming OwnedDescriptor) throws(SystemError) {
        self.context = context
        isIPv6 = DatagramBatch.isIPv6(socket.raw)
        // The socket's previous worker has counted these.
        _ = drops.take(from: socket.raw)
        self.socket = socket
        source = try ReadinessSource(context.loop, readable: self.socket.raw) { [self] in receive() }
    }

    package var limits: FlowLimits {
        get { table.limits }
        set { table.limits = newValue }
    }

    /// Ends all flows, and serves the endpoint that these keys stand for. Nil: the port leads nowhere.
    package func reset(keys: FlowKeys?) {
        endFlows { _ in true }
        for lane in lanes { lane.abort() }
        self.keys = keys
        lanes = keys.map { keys in (0..<FlowKeys.laneCount).map { PortLane(self, secret: keys.secret(ofLane: $0)) } } ?? []
    }

    package func close() {
        source.take()?.close()
        reset(keys: nil)
    }

    // MARK: Datagrams

    /// One batch in each turn, so that a flood leaves time for the loop's other work.
    private func receive() {
        let (batch, now, lanes) = (context.batch, context.now, lanes)
        let count = batch.receive(from: socket.raw) ?? 0
        context.count(.received, count)
        if !ticker.isScheduled { ticker.schedule(after: .seconds(1)) }
        guard let keys else { return context.count(.noAgent, count) }
        for index in 0..<count {
            let path = batch.path(index)
            let id = keys.flow(of: path)
            guard let slot = table.slot(of: id) ?? begin(Flow(id: id, path: path, now: now)) else { continue }
            guard table.flows[slot].path == path else {
                context.count(.noFlow)
                continue
            }
            let lane = lanes[FlowKeys.lane(of: id)]
            lane.client = path
            batch.withDatagram(index) {
                table.noteRequest(slot, bytes: $0.count, now: now)
                lane.add(.datagram, flow: id, $0, now: now)
            }
        }
        for lane in lanes where !lane.isQueueEmpty { if lane.stream == nil { lane.open() } else { lane.flush() } }
    }

    func reply(_ datagram: Span<UInt8>, flow id: UInt64, from lane: PortLane) {
        guard let slot = table.slot(of: id), lane.secret == keys?.secret(ofLane: FlowKeys.lane(of: id)) else {
            return context.count(.noFlow)
        }
        guard table.permitsReply(slot, bytes: datagram.count, now: context.now) else { return context.count(.replyLimit) }
        context.count(.sent)
        context.batch.send(datagram, on: socket.raw, isIPv6: isIPv6, along: table.flows[slot].path)
    }

    deinit { context.flush() }

    // MARK: Flows

    private func begin(_ flow: Flow) -> Int? {
        if let refusal = flow.path.port == 0 ? .denied : owner?.refusal(of: flow.path) {
            context.count(refusal)
            return nil
        }
        let room = table.room(for: flow.path.peer, mayGrow: context.mayGrow(from: table.count), now: flow.started)
        guard context.take(room, evict: end) else { return nil }
        context.count(.flows)
        return insert(flow)
    }

    private func insert(_ flow: Flow) -> Int {
        let lane = lanes[FlowKeys.lane(of: flow.id)]
        lane.flowCount += 1
        lane.client = flow.path
        context.flowCount += 1
        if !ticker.isScheduled { ticker.schedule(after: .seconds(1)) }
        return table.insert(flow)
    }

    private func end(_ slot: Int) {
        let flow = table.remove(slot)
        let lane = lanes[FlowKeys.lane(of: flow.id)]
        lane.flowCount -= 1
        context.flowCount -= 1
        if lane.stream != nil { lane.add(.close, flow: flow.id, Span(), now: context.now) }
        owner?.flowEnded(flow)
    }

    package func endFlows(where isMeant: (Flow) -> Bool) {
        for slot in table.slots(where: isMeant) { end(slot) }
        for lane in lanes { lane.flush() }
    }

    private func countDrops() { context.count(.socketFull, drops.take(from: socket.raw)) }

    private func tick() {
        countDrops()
        let now = context.now
        endFlows { now >= $0.lastUsed + FlowTable.idleTime }
        for lane in lanes {
            lane.tidy()
            guard lane.flowCount == 0 else { continue }
            lane.attach(nil)
            lane.agent = 0
        }
        if table.count > 0 { ticker.schedule(after: .seconds(1)) } else { reset(keys: keys) }
    }

    // MARK: Moving to another worker

    /// Stops reading, and returns the flows. The socket stays open for the answers that are on their way.
    package func handOver() -> [UInt8] {
        source.take()?.close()
        ticker.cancel()
        countDrops()
        context.flowCount -= table.count
        let saved = SavedFlows(agents: lanes.map(\.agent), flows: table.slots { _ in true }.map { table.flows[$0] })
        for lane in exchange(&lanes, with: []) { lane.finish() }
        return keys.map(saved.bytes) ?? []
    }

    /// Goes on with the flows that `handOver` returned.
    package func takeOver(_ bytes: Span<UInt8>) {
        guard let keys, let saved = SavedFlows(bytes, keys, now: context.now) else { return }
        for flow in saved.flows where table.slot(of: flow.id) == nil { _ = insert(flow) }
        for (lane, agent) in zip(lanes, saved.agents) {
            lane.agent = agent
            lane.open()
        }
    }
}
