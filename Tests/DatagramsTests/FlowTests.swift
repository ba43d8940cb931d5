// The table of flows, its saved form, and the life of a flow from a port to its service.

import PikoBase
import PikoReactor
import PikoTelemetry
import PikoTestKit
import Testing

@testable import PikoDatagrams

private let keys = FlowKeys((0..<64).map { $0 &* 37 &+ 11 })

private func flow(_ address: UInt32, _ port: UInt16, now: UInt64 = 0) -> Flow {
    let path = DatagramPath(peer: IPAddress(ipv4: address), port: port, local: IPAddress(ipv4: 1))
    return Flow(id: keys.flow(of: path), path: path, now: now)
}

@Suite struct FlowTableTests {
    @Test func aFloodStaysWithinTheLimitsAndEvictsNoEstablishedFlow() {
        var (table, random) = (FlowTable(), SeededGenerator(seed: 2))
        (table.limits.flowsMax, table.limits.perAddressMax) = (32, 4)
        var kept = flow(1, 0)
        kept.turns = 4
        _ = table.insert(kept)
        var evicted = 0
        for step in UInt16(1)...3_000 {
            let new = flow(UInt32.random(in: 1...12, using: &random), step, now: UInt64(step) * 10 * millisecond)
            let room = table.room(for: new.path.peer, mayGrow: true, now: new.started)
            if case .evicting(let slot) = room {
                let old = table.remove(slot)
                #expect(new.started - old.lastUsed >= 2 * second)
                evicted += 1
            } else if room != .free {
                continue
            }
            _ = table.insert(new)
            #expect(table.flows.count <= 32 && table.slots { $0.path.peer == new.path.peer }.count <= 4)
        }
        #expect(table.slot(of: kept.id) == 0 && evicted > 300)
    }

    @Test func limitsTheRateAndHeedsTheProcess() {
        var table = FlowTable()
        table.limits.rateMax = 1
        _ = table.insert(flow(1, 1))
        let rooms = [(0, true), (second, false), (second, true)].map { table.room(for: IPAddress(ipv4: 2), mayGrow: $1, now: $0) }
        #expect(rooms == [.tooFast, .tableFull, .free])
    }

    @Test func newFlowsOfOneAddressShareTheirReplies() {
        var table = FlowTable()
        table.limits.replyBytesMax = 10_000
        let slots = (1...5).map { table.insert(flow(1, $0)) }
        for slot in slots { table.noteRequest(slot, bytes: 10, now: 0) }
        #expect(slots.map { table.permitsReply($0, bytes: 5_000, now: 0) } == [true, true, false, false, false])
        // Time renews the address's share, but not the flow's.
        #expect([0, 2].map { table.permitsReply($0, bytes: 6_000, now: 9 * second) } == [false, true])
        #expect(table.flows[2].lastUsed == 0)
    }

    @Test func theQuarantineIsBoundedAndKeepsRoomForEstablishedFlows() {
        var quarantine = PortQuarantine()
        let ports = UInt16(1)...10_000
        for port in ports { quarantine.add(port, isEstablished: port > 5_000, now: 0) }
        #expect(ports.filter { quarantine.contains($0, now: second) } == Array(1...2_048) + Array(5_001...7_048))
        quarantine.expire(now: FlowTable.idleTime)
        quarantine.add(9, isEstablished: false, now: FlowTable.idleTime)
        #expect(ports.filter { quarantine.contains($0, now: FlowTable.idleTime) } == [9])
    }

    /// Another number would give the flow another source port after an upgrade.
    @Test func aFlowKeepsItsNumberInEveryVersion() { #expect(flow(2, 53).id == 0x5dc3_afb3_840c_4b00) }

    @Test func readsTheFirstSavedFormat() throws {
        let words: [UInt64] = [
            1, keys.secret(ofLane: 0), 3, 5, 7, 9, 0, 0xffff_0000_0002, 0, 0xffff_0000_0001, 53 << 16 | 4, 10, 20, 30, 40,
        ]
        let bytes = words.flatMap { word in (0..<8).map { UInt8(truncatingIfNeeded: word >> (56 - 8 * $0)) } }
        let (read, foreign) = (SavedFlows(bytes.span, keys, now: 99), SavedFlows(bytes.span, FlowKeys(Array(0..<64)), now: 99))
        let saved = try #require(read)
        #expect(saved.flows.map(\.id) == [flow(2, 53).id] && saved.flows[0].isEstablished && saved.bytes(keys) == bytes && foreign == nil)
    }
}

/// A port that is joined to a service in one loop.
private final class Tunnel: DatagramDelegate, DatagramPortOwner {
    let context: DatagramContext
    let service: ServiceFlows
    var (sizes, streams, endedFlows) = ([Int](), 0, 0)
    var source: SocketAddress?

    init(_ loop: Loop) {
        context = DatagramContext(loop, counters: Counters(), flowsMax: 2_000)
        service = ServiceFlows(context)
    }

    override func datagram(_ socket: DatagramSocket, bytes: Span<UInt8>, from: SocketAddress) {
        sizes.append(bytes.count)
        source = from
    }

    func refusal(of client: DatagramPath) -> UDPCounter? { nil }
    func streamWasNotGreeted() { Issue.record("no greeting") }
    func flowEnded(_ flow: Flow) { endedFlows += 1 }

    func openStream(for client: DatagramPath, done: @escaping (Channel?, [UInt8]) -> Void) {
        let (near, far) = LocalChannel.pair(context.loop)
        streams += 1
        _ = service.serve(far, early: Span()) { self.streams -= 1 }
        done(near, [])
    }
}

@Suite struct FlowLifeTests {
    @Test(arguments: [BackendChoice.auto, .epoll]) func silenceFreesEverything(backend: BackendChoice) throws {
        let (loop, loopback) = (try Loop(backend: backend), SocketAddress(ipv4: 0x7f00_0001, port: 0))
        let (tunnel, peer) = (Tunnel(loop), try DatagramSocket(loop, adopting: DatagramSocket.bind(loopback), bytesMax: 65_536))
        let bound = try DatagramBatch.bind(loopback)
        let address = SocketAddress.name(of: bound.raw) ?? loopback
        let port = try DatagramPort(tunnel.context, socket: bound)
        (peer.delegate, port.owner) = (tunnel, tunnel)
        port.reset(keys: keys)
        tunnel.service.use([try #require(peer.address)])
        for bytes in [0, 65_507, 1].map({ [UInt8](repeating: 1, count: $0) }) { peer.send(bytes.span, to: address) }
        #expect(loop.turn { tunnel.sizes == [0, 65_507, 1] })
        #expect(!loop.skip(upTo: .seconds(115)) { tunnel.context.flowCount != 2 })
        #expect(loop.skip { tunnel.context.flowCount == 0 && tunnel.streams == 0 && tunnel.endedFlows == 1 })
        // The port goes without closing its flow, and the service keeps sending.
        peer.send(Span(), to: address)
        #expect(loop.turn { tunnel.sizes.count == 4 })
        _ = port.handOver()
        let source = try #require(tunnel.source)
        for _ in 0..<3 {
            _ = loop.skip(upTo: .seconds(42)) { false }
            peer.send(Span(), to: source)
        }
        #expect(tunnel.context.flowCount == 0)
        peer.close()
    }

    /// Without the quarantine, about a dozen of the second round's ports would repeat one of the first.
    @Test func newFlowsAvoidTheSourcePortsOfShortFlows() throws {
        let (loop, loopback) = (try Loop(backend: .auto), SocketAddress(ipv4: 0x7f00_0001, port: 0))
        let (tunnel, peer) = (Tunnel(loop), try DatagramSocket(loop, adopting: DatagramSocket.bind(loopback), bytesMax: 64))
        let bound = try DatagramBatch.bind(loopback)
        let address = SocketAddress.name(of: bound.raw) ?? loopback
        let port = try DatagramPort(tunnel.context, socket: bound)
        (peer.delegate, port.owner) = (tunnel, tunnel)
        port.reset(keys: keys)
        tunnel.service.use([try #require(peer.address)])
        var sourcePorts: [Set<UInt16>] = [[], []]
        for round in sourcePorts.indices {
            for _ in 0..<600 {
                let client = try DatagramSocket(loop, adopting: DatagramSocket.bind(loopback), bytesMax: 64)
                tunnel.source = nil
                client.send(Span(), to: address)
                try #require(loop.turn { tunnel.source != nil })
                sourcePorts[round].insert(try #require(tunnel.source).port)
                client.close()
            }
            port.endFlows { _ in true }
            #expect(loop.turn { tunnel.context.flowCount == 0 })
        }
        #expect(sourcePorts[0].intersection(sourcePorts[1]).isEmpty)
        #expect(loop.skip { tunnel.streams == 0 })
        _ = port.handOver()
        peer.close()
    }
}

@Suite struct StalledStreamTests {
    /// A path may lose one direction only. The peer is still heard then, but it acknowledges nothing new.
    @Test(arguments: [(false, 2...5), (true, 10...20)])
    func aStreamWhoseDatagramsNeverArriveIsStalled(isPeerHeard: Bool, patience: ClosedRange<Int>) throws {
        let loop = try Loop(backend: .auto)
        let context = DatagramContext(loop, counters: Counters(), flowsMax: 1)
        let (near, far) = LocalChannel.pair(loop)
        let stream = FrameStream(context, near, started: context.now) { _ in }
        let peer = FrameStream(context, far, started: context.now) { _ in }
        stream.start(early: Span(), expecting: .greeting) { _, _ in }
        peer.say(.greeting)
        try #require(loop.turn { stream.wasGreeted })
        let datagram = Frame.header(.datagram, 1, length: 0)
        stream.send(datagram.span)
        let sentAt = context.now
        while context.now - sentAt < 30 * second, !loop.skip(upTo: .milliseconds(500), until: { stream.isStalled }) {
            if isPeerHeard { peer.say(.acknowledge, 0) }
        }
        let seconds = Int((context.now - sentAt) / second)
        #expect(stream.isOpen && patience.contains(seconds))
        stream.abort()
        peer.abort()
    }
}
