// The agent's end: a socket to the service for each flow. Sockets belong to lanes and not to streams, so the service sees the same source port
// after a reconnect, and after a server's reload or upgrade.

import PikoBase
package import PikoReactor
import PikoTelemetry

/// The flows of one UDP service.
package final class ServiceFlows {
    private final class ServiceLane: Lane {
        let service: ServiceFlows

        init(_ service: ServiceFlows, secret: UInt64) {
            self.service = service
            super.init(service.context, secret: secret)
        }

        override func receive(_ datagram: Span<UInt8>, flow: UInt64) { service.send(datagram, flow: flow, of: self) }

        override func close(flow: UInt64) {
            if let slot = service.table.slot(of: flow ^ secret), service.sockets[slot]?.lane === self { service.end(slot) }
        }
    }

    private final class FlowSocket {
        let descriptor: OwnedDescriptor
        let lane: ServiceLane
        let address: SocketAddress
        let local: SocketAddress?
        var port: UInt16 { local?.port ?? 0 }
        var awaitsAnswer = false
        /// Whether datagrams have queued up since `drops` was read.
        var mayHaveDropped = false
        var drops = SocketDrops()

        init(_ descriptor: consuming OwnedDescriptor, _ lane: ServiceLane, _ address: SocketAddress) {
            local = SocketAddress.name(of: descriptor.raw)
            self.descriptor = descriptor
            (self.lane, self.address) = (lane, address)
        }
    }

    private let context: DatagramContext
    /// Tells this agent from others of the endpoint.
    private let number = Random.number() | 1
    #if !DEBUG
    @safe @exclusivity(unchecked)
    #endif
    private var table = FlowTable()
    /// By the table's slots.
    private var sockets: [FlowSocket?] = []
    private var quarantine = PortQuarantine()
    private var lanes: [UInt64: ServiceLane] = [:]
    private var filled: [ServiceLane] = []
    private var watched: (group: DatagramGroup, reader: ReadinessSource)? { willSet { watched?.reader.close() } }
    private var addresses: [SocketAddress] = []
    private var problem: String? { didSet { noteProblem(problem) } }
    private lazy var ticker = CallbackTimer(context.loop) { [unowned self] in tick() }
    /// Gets the reason of each failure, and nil when the service answers again.
    package var noteProblem: (String?) -> Void = { _ in }

    private static let socketAttemptsMax = 16

    package init(_ context: DatagramContext) {
        self.context = context
        // One flooded service leaves a third to the others.
        table.limits.flowsMax = context.flowsMax * 2 / 3
        table.limits.perAddressMax = .max
    }

    /// Sets the service's addresses. Flows to any other address start anew.
    package func use(_ found: [SocketAddress]) {
        guard Set(found) != Set(addresses) else { return }
        addresses = found
        context.servicePorts.formUnion(found.map(\.port))
        for slot in sockets.indices where sockets[slot].map({ !found.contains($0.address) }) == true { end(slot) }
    }

    /// Serves a stream. `ended` runs once, possibly within this call.
    package func serve(_ channel: Channel, early: Span<UInt8>, ended: @escaping () -> Void) -> FrameStream {
        let stream = FrameStream(context, channel, started: context.now) { _ in ended() }
        stream.say(.greeting, number)
        stream.start(early: early, expecting: .open) { [self] stream, secret in
            let lane = lanes[secret] ?? ServiceLane(self, secret: secret)
            lanes[secret] = lane
            lane.attach(stream)
            if !ticker.isScheduled { ticker.schedule(after: .seconds(1)) }
        }
        return stream
    }

    package func close() {
        use([])
        for lane in exchange(&lanes, with: [:]).values { lane.stream?.abort() }
        watched = nil
    }

    // MARK: Datagrams

    private func send(_ datagram: Span<UInt8>, flow: UInt64, of lane: ServiceLane) {
        guard let slot = table.slot(of: flow ^ lane.secret) ?? begin(flow ^ lane.secret, lane) else { return }
        guard let socket = sockets[slot], socket.lane === lane else { return context.count(.noFlow) }
        table.noteRequest(slot, bytes: datagram.count, now: context.now)
        context.count(.sent)
        socket.awaitsAnswer = true
        context.batch.send(datagram, on: socket.descriptor.raw)
    }

    private func receive(from group: DatagramGroup) {
        var total = 0
        let (batch, now) = (context.batch, context.now)
        batch.forEachReadable(in: group) { slot in
            guard slot < sockets.count, let socket = sockets[slot] else { return }
            guard let count = batch.receive(from: socket.descriptor.raw) else { return refused(slot, socket.address) }
            if count > 0, problem != nil { problem = nil }
            total += count
            socket.awaitsAnswer = false
            if count > 1 { socket.mayHaveDropped = true }
            let lane = socket.lane
            if lane.isQueueEmpty { filled.append(lane) }
            for index in 0..<count {
                batch.withDatagram(index) {
                    // A port that has vanished closes no flow, so the service alone must not keep one open.
                    if lane.stream != nil { _ = table.permitsReply(slot, bytes: $0.count, now: now) }
                    lane.add(.datagram, flow: table.flows[slot].id ^ lane.secret, $0, now: now)
                }
            }
        }
        while let lane = filled.popLast() { lane.flush() }
        context.count(.received, total)
    }

    /// A flow that has had an answer keeps its socket, because the service may only be restarting. Others try the next address.
    private func refused(_ slot: Int, _ address: SocketAddress) {
        context.count(.sendFailed)
        problem = "connection refused"
        guard addresses.count > 1, table.flows[slot].turns == 0 else { return }
        skip(address)
        end(slot)
    }

    private func skip(_ address: SocketAddress) { if addresses.first == address { addresses.append(addresses.removeFirst()) } }

    // MARK: Flows

    private func begin(_ id: UInt64, _ lane: ServiceLane) -> Int? {
        guard let address = addresses.first, lanes[lane.secret] === lane else {
            context.count(.sendFailed)
            return nil
        }
        let path = DatagramPath(peer: address.ip, port: address.port, local: address.ip)
        let room = table.room(for: path.peer, mayGrow: context.mayGrow(from: table.count), now: context.now)
        guard context.take(room, evict: end) else { return nil }
        let slot = table.insert(Flow(id: id, path: path, now: context.now))
        if slot == sockets.count { sockets.append(nil) }
        do throws(SystemError) {
            sockets[slot] = try connect(to: address, slot: slot, lane)
        } catch {
            problem = error.description
            skip(address)
        }
        guard sockets[slot] != nil else {
            _ = table.remove(slot)
            context.count(.sendFailed)
            return nil
        }
        context.count(.flows)
        context.flowCount += 1
        lane.flowCount += 1
        return slot
    }

    /// Returns nil if the kernel offers only ports that are quarantined or a service's.
    private func connect(to address: SocketAddress, slot: Int, _ lane: ServiceLane) throws(SystemError) -> FlowSocket? {
        for _ in 0..<Self.socketAttemptsMax {
            let socket = FlowSocket(try group().connect(to: address, tag: slot), lane, address)
            if !quarantine.contains(socket.port, now: context.now), !context.servicePorts.contains(socket.port) { return socket }
        }
        return nil
    }

    private func group() throws(SystemError) -> DatagramGroup {
        if let watched { return watched.group }
        let group = try DatagramGroup()
        let reader = try ReadinessSource(context.loop, readable: group.descriptor.raw) { [self] in receive(from: group) }
        watched = (group, reader)
        return group
    }

    private func end(_ slot: Int) {
        context.flush()
        let flow = table.remove(slot)
        if let socket = sockets[slot].take() {
            socket.lane.flowCount -= 1
            countDrops(of: socket)
            quarantine.add(socket.port, isEstablished: flow.isEstablished, now: context.now)
        }
        context.flowCount -= 1
    }

    private func countDrops(of socket: FlowSocket) {
        if exchange(&socket.mayHaveDropped, with: false) { context.count(.socketFull, socket.drops.take(from: socket.descriptor.raw)) }
    }

    /// A connected socket keeps its source address after the machine has lost it. The flow's next datagram gets a new socket.
    private func endStrandedFlows() {
        for address in addresses {
            let unanswered = sockets.indices.filter { sockets[$0]?.awaitsAnswer == true && sockets[$0]?.address == address }
            guard !unanswered.isEmpty, let source = SocketAddress.source(towards: address) else { continue }
            for slot in unanswered where sockets[slot]?.local?.ip != source { end(slot) }
        }
    }

    private func tick() {
        for case let socket? in sockets { countDrops(of: socket) }
        endStrandedFlows()
        let now = context.now
        quarantine.expire(now: now)
        for slot in table.slots(where: { now >= $0.lastUsed + FlowTable.idleTime }) { end(slot) }
        for (secret, lane) in lanes {
            lane.tidy()
            if lane.stream == nil, lane.flowCount == 0 { lanes[secret] = nil }
        }
        if lanes.isEmpty { (sockets, watched) = ([], nil) } else { ticker.schedule(after: .seconds(1)) }
    }
}
