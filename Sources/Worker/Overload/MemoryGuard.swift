// Bounds the sum of what all waiting transfers hold. Back-pressure bounds only each one.
//
// Nothing is counted for each byte. Memory grows only when the worker receives, so it takes a census after a part of the free budget has
// arrived, and regularly while memory is short. `MemoryLevel` and `MemoryCensus` decide what follows.

import PikoBase
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// One worker's part of the node's memory budget.
final class MemoryGuard: AfterTurn {
    /// The first use reads files, so it must come before the system call filter.
    static let budget = MemoryLimit.bufferBudget(of: MemoryLimit.ofProcess)

    private static let interval = Duration.milliseconds(100)
    private static let stallTime = Duration.seconds(5)
    /// Behind another worker or node, a slow download moves only once for each window.
    private static let relayedStallTime = Duration.seconds(20)
    /// Cutting a smaller transfer would gain too little.
    private static let transferBytesMin = 16_384
    /// After this much was freed, the heap's free pages go back to the kernel.
    private static let trimBytes = 8 << 20

    private unowned let port: ProxyPort
    private let loop: Loop
    private(set) var level = MemoryLevel(budget: budget)
    private var census = MemoryCensus()
    private var progress: [ObjectIdentifier: (mark: UInt64, since: Instant)] = [:]
    private(set) var siblings: [Counters] = []
    private(set) var bufferedByEndpoint: [String: Int] = [:]
    private(set) var growth = MemoryLevel.Growth.everybody
    /// The tunnels of heavy endpoints, while only their windows must not grow.
    private var limitedTunnels: [Tunnel] = []
    private var isRefusing = false
    private var peak = 0
    private var notBefore = Instant(nanoseconds: 0)
    private lazy var timer = CallbackTimer(loop) { [unowned self] in loop.afterTurn(self) }

    init(_ port: ProxyPort) {
        self.port = port
        loop = port.context.loop
        super.init()
        loop.afterTurn(self)
    }

    /// Throws if a new request or TCP client would add to a shortage.
    func admit(_ visitor: IPAddress?, to endpoint: Endpoint?) throws(HTTPError) {
        guard isRefusing, census.refuses(visitor, at: endpoint?.name ?? "", level) else { return }
        throw port.overload.refusal(for: .memory)
    }

    /// The client may send much. While memory is short, its socket must not grow for an endpoint that holds a large part.
    func expectUpload(from channel: Channel, to endpoint: Endpoint?) {
        guard port.context.isShortOfMemory, let socket = channel.backlog.socket else { return }
        let bytes = bufferedByEndpoint[endpoint?.name ?? "", default: 0]
        if bytes >= level.own / max(1, bufferedByEndpoint.count) / 2 { ReceiveBuffer.stopGrowth(socket) }
    }

    /// Whether the client has stopped reading while the node is short of memory. Any worker on its way may cut it for that.
    func hasStalled(_ client: ProxyConnection) -> Bool {
        guard level.nodeHasReached(.wait), !client.hasBodyToSend else { return false }
        let connection = client.http2.flatMap { progress[ObjectIdentifier($0.client)] }
        guard let since = (progress[ObjectIdentifier(client)] ?? connection)?.since else { return false }
        return since >= client.summary.started && loop.now - since >= Self.stallTime
    }

    /// Call it every few seconds.
    func review() {
        loop.afterTurn(self)
        // While transfers come and go, buffers of all sizes leave holes in the heap.
        guard peak - level.own >= Self.trimBytes || level.hasReached(.cutStalled) else { return }
        // The buffers of finished streams are freed a few seconds late, so one trim is not enough.
        peak = (peak + level.own) / 2
        Heap.returnFreePages()
    }

    override func run() {
        guard loop.now >= notBefore else { return timer.schedule(at: notBefore) }
        let start = SystemClock.now
        let holders = measure()
        peak = max(peak, level.own)
        if level.hasReached(.cutStalled) { cutClosedConnections() }
        relieve(holders)
        port.telemetry.counters[.bufferedBytes] = level.own
        isRefusing = level.hasReached(.refuseHolders)
        limitWindows(to: level.growth(withHeldRequests: port.overload.streams.heldRequestBytes))

        // With many connections, a census takes milliseconds. A pause of the whole process must not count as its cost.
        let isWatching = level.own > level.share(at: .wait)
        let cost = min(SystemClock.now - start, .microseconds(10 * port.connections.count))
        notBefore = loop.now + min(cost * (isWatching ? 8 : 32), Self.interval)
        loop.afterReceiving(level.bytesUntilCensus, self)
        if isWatching { timer.schedule(after: max(Self.interval, cost * 16)) }
    }

    /// Updates the level, and returns the transfers that are worth cutting.
    private func measure() -> [(holder: any MemoryHolder, backlog: TransferBacklog)] {
        var holders: [(holder: any MemoryHolder, backlog: TransferBacklog)] = []
        var bytes = 0
        var queued = 0
        bufferedByEndpoint = [:]
        @discardableResult
        func add(_ holder: some MemoryHolder) -> Int {
            guard let backlog = holder.backlog else { return 0 }
            if let endpoint = holder.payer?.endpoint { bufferedByEndpoint[endpoint.name, default: 0] += backlog.bytes }
            bytes += backlog.bytes
            queued += backlog.queued
            if backlog.bytes >= Self.transferBytesMin { holders.append((holder, backlog)) }
            return backlog.bytes
        }

        let streams = port.overload.streams
        streams.beginCensus()
        for connection in port.connections.all {
            guard let client = connection as HTTPConnection as? ProxyConnection else { continue }
            streams.measured(client, bytes: add(client))
        }
        for stream in port.connections.streams.values { add(stream) }
        for client in port.connections.http2.values { add(client) }
        // The rest of the loop's queues belongs to sessions, links and closed connections.
        level.own = bytes + loop.lingeringBytes.inKernel + max(0, Int(clamping: loop.counters.outputBytes) - queued)
        siblings = port.telemetry.heartbeats.siblings
        level.workers = siblings.count + 1
        level.others = siblings.reduce(0) { $0 + $1[.bufferedBytes] }
        return holders
    }

    /// Notes which transfers have moved, and cuts those that the census chooses.
    private func relieve(_ holders: [(holder: any MemoryHolder, backlog: TransferBacklog)]) {
        let before = exchange(&progress, with: [:])
        let mustChoose = level.hasReached(.cutStalled)
        var transfers: [MemoryCensus.Transfer] = []
        var candidates: [any MemoryHolder] = []
        for (holder, backlog) in holders {
            let id = ObjectIdentifier(holder)
            let since = before[id].flatMap { $0.mark == backlog.progress ? $0.since : nil } ?? loop.now
            progress[id] = (backlog.progress, since)
            guard mustChoose, let (endpoint, visitor) = holder.payer else { continue }
            candidates.append(holder)
            transfers.append(
                MemoryCensus.Transfer(
                    queueClass: QueueClass(endpoint: endpoint?.name, port), endpoint: endpoint?.name ?? "", visitor: visitor,
                    bytes: backlog.bytes,
                    isStalled: loop.now - since >= (visitor == nil ? Self.relayedStallTime : Self.stallTime)))
        }
        census = MemoryCensus(transfers)
        for index in census.victims(at: level) {
            candidates[index].cutForMemory()
            level.own -= transfers[index].bytes
            countCut()
        }
    }

    /// A closed connection has no owner any more. If such connections cause the shortage, they go before any visitor is refused.
    private func cutClosedConnections() {
        func closedBytes() -> Int {
            let (queued, inKernel) = loop.lingeringBytes
            return queued + inKernel
        }

        let before = closedBytes()
        guard before >= level.own / 4 else { return }
        let stallTime = level.hasReached(.refuseHolders) ? .zero : Self.stallTime
        for _ in 0..<loop.abortLingering(bytes: level.excess(over: .cutStalled), stalledFor: stallTime) { countCut() }
        level.own -= before - closedBytes()
    }

    private func countCut() {
        port.telemetry.counters.count(overload: .transfersCut)
        port.overload.noteShortage(of: .memory, isHarm: true)
    }

    private func limitWindows(to wanted: MemoryLevel.Growth) {
        if growth == .nobody { YamuxLimits.growthOfWorker.giveBack(YamuxLimits.growthBytes) }
        if wanted == .nobody { YamuxLimits.growthOfWorker.giveBack(-YamuxLimits.growthBytes) }
        growth = wanted
        port.context.isShortOfMemory = growth != .everybody

        for tunnel in exchange(&limitedTunnels, with: []) { tunnel.session?.setWindowsGrow(true) }
        guard growth == .modestEndpoints else { return }
        for (name, bytes) in bufferedByEndpoint where !level.isModest(bytes, among: bufferedByEndpoint.count) {
            limitedTunnels += port.routes.known(name)?.tunnels ?? []
        }
        for tunnel in limitedTunnels { tunnel.session?.setWindowsGrow(false) }
    }
}
