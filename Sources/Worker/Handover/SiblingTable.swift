// The sockets to this node's other workers, over which clients move to the worker that has their tunnel. The supervisor
// makes the socket pairs; either end notices the other's death.

import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport

/// Who takes what siblings send.
protocol SiblingReceiver: AnyObject {
    /// A client's connection, with what was read from it and not served.
    func take(_ descriptor: consuming OwnedDescriptor, _ arrival: Arrival, input: consuming ByteBuffer)
    /// A channel of a link, with a relayed request.
    func serve(_ channel: LinkChannel, _ arrival: Arrival)
    /// A data connection.
    func take(_ stream: Stream, endpoint: String, agent: [UInt8], isUsed: Bool, token: TokenDigests, namesVisitors: Bool)
    /// Whether a data connection of the endpoint is taken.
    func hasRoom(for endpoint: String) -> Bool
    /// An agent's session.
    func take(
        _ handover: UInt64, from sibling: UInt32, endpoint: String, _ descriptor: consuming OwnedDescriptor, description: Span<UInt8>,
        bridges: [Int32])
    /// An agent takes no new streams.
    func agentLeft(_ endpoint: String, _ agent: [UInt8])
    func take(_ notice: AgentNotice)
    /// A sibling could not reach another node.
    func pathFailed(to node: String)
    /// A session that went to the sibling is served there, or lost.
    func sessionTaken(_ handover: UInt64)
    /// A sibling sends nothing more.
    func siblingIsQuiet()
    /// A sibling is gone, and everything that it had sent has been read.
    func siblingEnded(_ sibling: UInt32)
}

/// The living siblings of a worker.
final class SiblingTable {
    fileprivate let loop: Loop
    fileprivate let telemetry: WorkerTelemetry
    private let routes: RouteTable
    fileprivate unowned let receiver: any SiblingReceiver
    private var links: [UInt32: SiblingLink] = [:]
    private var scratch = ByteBuffer()

    init(_ loop: Loop, telemetry: WorkerTelemetry, routes: RouteTable, receiver: any SiblingReceiver) {
        self.loop = loop
        self.telemetry = telemetry
        self.routes = routes
        self.receiver = receiver
    }

    /// Whether clients can be sent there.
    func isLinked(_ sibling: UInt32) -> Bool { links[sibling].map { !$0.isParted } ?? false }

    /// Whether the sibling's process is known to have ended.
    func hasEnded(_ sibling: UInt32) -> Bool { links[sibling]?.hasEnded ?? true }

    /// The living siblings of the newest generation above this one.
    func successors(of generation: UInt32) -> [UInt32] {
        var newest = generation
        for link in links.values where !link.isParted { newest = max(newest, link.generation) }
        if newest == generation { return [] }
        return links.filter { !$0.value.isParted && $0.value.generation == newest }.map(\.key).sorted()
    }

    /// Whether every sibling has said that it sends nothing more.
    var isQuiet: Bool { links.values.allSatisfy { $0.isQuiet && $0.relays.isQuiet } }

    /// Whether nothing that was sent waits in this process.
    var isFlushed: Bool { links.values.allSatisfy { $0.output.waitingCount == 0 && $0.relays.isFlushed } }

    /// That sibling is about to end: it is sent nothing more, and told so.
    func part(_ sibling: UInt32) {
        guard let link = links[sibling] else { return }
        link.relays.part()
        tell(sibling, .noMore)
        link.isParted = true
        routes.siblingGone(sibling)
    }

    /// The sibling's process ended. What it sent before is still read, up to its socket's end.
    func gone(_ sibling: UInt32) {
        links[sibling]?.isParted = true
        links[sibling]?.hasEnded = true
    }

    /// Sends a message without descriptors.
    func tell(_ sibling: UInt32, _ message: ControlMessage) {
        guard let link = links[sibling] else { return }
        encode(message, for: link)
        sendScratch(link)
    }

    /// Puts the message into `scratch`, with the fields that the sibling understands.
    private func encode(_ message: ControlMessage, fields: ControlFields = ControlFields(), for link: SiblingLink) {
        scratch.removeAll()
        message.encode(into: &scratch, fields: fields.limited(to: link.features))
    }

    /// One that has ended needs no telling.
    private func sendScratch(_ link: SiblingLink) {
        var bytes = ByteBuffer()
        swap(&bytes, &scratch)
        defer { swap(&bytes, &scratch) }
        do throws(SystemError) {
            try link.output.send(bytes.span)
        } catch {
            if !error.isPeerGone { telemetry.controlMessageRefused() }
        }
    }

    /// False if the loop could not take the socket.
    func add(_ sibling: UInt32, generation: UInt32, features: ControlFeatures, _ descriptor: consuming OwnedDescriptor) -> Bool {
        remove(sibling)
        do {
            links[sibling] = try SiblingLink(self, sibling: sibling, generation: generation, descriptor)
            links[sibling]?.features = features
            routes.workerCount = links.count + 1
            return true
        } catch {
            telemetry.log.error(.server, "no connection to sibling worker") { $0.field("error", error.description) }
            return false
        }
    }

    private func remove(_ sibling: UInt32) {
        links.removeValue(forKey: sibling)?.close()
        routes.workerCount = links.count + 1
    }

    fileprivate func ended(_ sibling: UInt32) {
        remove(sibling)
        routes.siblingGone(sibling)
        receiver.siblingEnded(sibling)
    }

    /// Sends a client's socket, and what was read from it, to the sibling. A client that can't be sent is closed.
    func move(
        _ descriptor: consuming OwnedDescriptor, to sibling: UInt32, listener: ListenerKind, client: PeerAddress,
        moves: UInt8, input: Span<UInt8>, step: SteeringStep? = nil
    ) {
        guard let link = links[sibling] else {
            telemetry.moveFailed()
            return
        }
        let isInline = input.count <= ControlLimits.movedBytesMax
        var moved = MovedBytes.inMemory(UInt64(input.count))
        if isInline {
            moved = .inline([UInt8](copying: input))
        }
        var fields = ControlFields()
        if let step { fields.set(.steered, number: step.rawValue) }
        encode(.move(listener: listener, client: client, moves: moves, bytes: moved), fields: fields, for: link)
        var descriptors = [descriptor.take()]
        if !isInline {
            guard let memory = try? MemoryFile.make(name: "piko-moved", holding: input) else {
                _ = OwnedDescriptor(descriptors[0])
                telemetry.moveFailed()
                return
            }
            descriptors.append(memory.take())
        }
        if send(link, descriptors) { telemetry.moved() }
    }

    /// Sends what the scratch holds. The descriptors are closed whatever happens.
    private func send(_ link: SiblingLink, _ descriptors: [Int32]) -> Bool {
        if (try? link.output.send(scratch.span, descriptors: descriptors, taking: true)) != nil { return true }
        for number in descriptors { _ = OwnedDescriptor(number) }
        telemetry.moveFailed()
        return false
    }

    /// Gives the sibling an idle data connection, which is closed when it can't be sent.
    func moveData(
        _ descriptor: consuming OwnedDescriptor, to sibling: UInt32, endpoint: String, agent: [UInt8], isUsed: Bool, token: TokenDigests,
        namesVisitors: Bool
    ) {
        guard let link = links[sibling] else { return }
        var fields = ControlFields()
        if namesVisitors { fields.set(.namesVisitors, bytes: []) }
        encode(.moveData(endpoint: endpoint, agent: agent, isUsed: isUsed, token: token), fields: fields, for: link)
        if send(link, [descriptor.take()]) { telemetry.dataConnectionMoved() }
    }

    /// Gives a session away: its bridges, then its socket and state. False when that failed; all of them are closed then.
    func moveSession(
        _ handover: UInt64, to sibling: UInt32, endpoint: String, state: Span<UInt8>, bridges: [Int32],
        _ descriptor: consuming OwnedDescriptor
    ) -> Bool {
        var left = bridges[...]
        defer { for number in left { _ = OwnedDescriptor(number) } }
        guard let link = links[sibling], let memory = try? MemoryFile.make(name: "piko-session", holding: state) else {
            telemetry.moveFailed()
            return false
        }
        while !left.isEmpty {
            let batch = Array(left.prefix(ControlLimits.descriptorsMax))
            left = left.dropFirst(batch.count)
            encode(.moveStreams(handover: handover, count: UInt8(batch.count)), for: link)
            guard send(link, batch) else { return false }
        }
        encode(.moveSession(handover: handover, endpoint: endpoint, stateBytes: UInt64(state.count)), for: link)
        return send(link, [descriptor.take(), memory.take()])
    }

    /// Tells every sibling that an agent takes no new streams.
    func tellAgentLeft(_ endpoint: String, _ agent: [UInt8]) {
        for sibling in links.keys { tell(sibling, .agentLeft(endpoint: endpoint, agent: agent)) }
    }

    /// Tells every sibling.
    func tellAll(_ notice: AgentNotice) { tellAll(.agentNotice, notice.text, endpoint: notice.endpoint) }

    func tellPathFailed(to node: String) { tellAll(.failedPath, node, endpoint: "-") }

    private func tellAll(_ field: ControlField, _ text: String, endpoint: String) {
        var fields = ControlFields()
        fields.set(field, bytes: Array(text.utf8), mustUnderstand: true)
        let nobody = [UInt8](repeating: 0, count: ControlLimits.agentBytes)
        for link in links.values where !link.isParted {
            encode(.agentLeft(endpoint: endpoint, agent: nobody), fields: fields, for: link)
            sendScratch(link)
        }
    }

    /// A channel of the link to the sibling, which is made on first use. Nil if the sibling is gone, or the link is full.
    func takeRelay(to sibling: UInt32, forStream: Bool) -> HTTPUpstream? {
        guard let link = links[sibling], !link.isParted else { return nil }
        if link.relays.isEmpty { openLink(link, to: sibling) }
        return link.relays.take(forStream: forStream)
    }

    func hasRelayLink(to sibling: UInt32) -> Bool { links[sibling]?.relays.isEmpty == false }

    private func openLink(_ link: SiblingLink, to sibling: UInt32) {
        guard var pair = try? Sockets.pair(.stream) else { return }
        let own = pair.takeFirst()
        guard telemetry.descriptors.admits(own.raw), let stream = try? Stream(loop, adopting: own) else { return }
        var fields = ControlFields()
        fields.set(.link, bytes: [], mustUnderstand: true)
        encode(.move(listener: .proxy, client: .none, moves: 0, bytes: .inline([])), fields: fields, for: link)
        if send(link, [pair.takeSecond().take()]) { link.relays.add(stream, isPreferred: routes.worker < sibling) } else { stream.abort() }
    }

    fileprivate func accept(link descriptor: consuming OwnedDescriptor?, from sibling: UInt32) {
        guard let descriptor, let stream = try? Stream(loop, adopting: descriptor) else { return telemetry.controlMessageRefused() }
        links[sibling]?.relays.add(stream, isPreferred: sibling < routes.worker)
    }

    /// A connection to the sibling that it serves as a plain client's, for a client that stays here. `moves` tells it so.
    func openRelay(to sibling: UInt32, client: PeerAddress, moves: UInt8) -> Stream? {
        do {
            var pair = try Sockets.pair(.stream)
            let own = pair.takeFirst()
            guard telemetry.descriptors.admits(own.raw) else { return nil }
            let stream = try Stream(loop, adopting: own)
            move(pair.takeSecond(), to: sibling, listener: .proxy, client: client, moves: moves, input: Span())
            return stream
        } catch {
            telemetry.moveFailed()
            return nil
        }
    }
}

/// The socket to one sibling.
private final class SiblingLink: MessageDelegate {
    private let socket: MessageSocket
    /// What is sent to it.
    let output: MessageBacklog
    /// They outlive this socket until they have delivered what the sibling wrote.
    let relays: RelayLinks
    private unowned let table: SiblingTable
    private let sibling: UInt32
    let generation: UInt32
    /// The tagged fields that the sibling understands.
    var features: ControlFeatures = []
    /// It is sent nothing more.
    var isParted = false
    var hasEnded = false
    /// It sends nothing more.
    private(set) var isQuiet = false
    /// Bridges of sessions on their way here, by the number of the handover.
    private var bridges: [UInt64: [Int32]] = [:]

    init(_ table: SiblingTable, sibling: UInt32, generation: UInt32, _ descriptor: consuming OwnedDescriptor) throws(SystemError) {
        self.table = table
        self.sibling = sibling
        self.generation = generation
        socket = try MessageSocket(table.loop, adopting: descriptor)
        output = MessageBacklog(socket)
        relays = RelayLinks(table.loop, sibling: sibling, telemetry: table.telemetry, receiver: table.receiver)
        super.init()
        socket.delegate = self
    }

    func close() {
        output.close()
        socket.close()
        for numbers in bridges.values { for number in numbers { _ = OwnedDescriptor(number) } }
        bridges = [:]
    }

    override func message(_ socket: MessageSocket, bytes: Span<UInt8>, descriptors: inout DescriptorList) {
        guard let (message, fields) = try? ControlMessage.decodeWithFields(bytes, from: .sibling),
            descriptors.isShort || descriptors.count == message.descriptorCount
        else {
            table.telemetry.controlMessageRefused()
            return
        }
        if descriptors.isShort {
            // Whatever came with it is of no use without the rest: it is closed, and its client comes again.
            table.telemetry.outOfDescriptors()
            table.telemetry.shed()
            if case .moveSession(let handover, _, _) = message { refuseSession(handover) }
            return
        }
        switch message {
        case .move where fields.bytes(.link) != nil: table.accept(link: descriptors.take(.streamSocket), from: sibling)
        case .move(_, let client, _, let moved) where fields.bytes(.steered) != nil:
            let step = fields.number(.steered).flatMap(SteeringStep.init) ?? .returned
            take(Arrival(listener: .proxy, peer: client, steered: (step, sibling)), moved, &descriptors)
        case .move(let listener, let client, let moves, let moved):
            take(Arrival(listener: listener, peer: client, moves: moves, sibling: sibling), moved, &descriptors)
        case .moveData(let endpoint, let agent, let isUsed, let token):
            takeData(endpoint, agent, isUsed, token, namesVisitors: fields.has(.namesVisitors), &descriptors)
        case .agentLeft where fields.bytes(.agentNotice) != nil:
            let text = Substring(decoding: fields.bytes(.agentNotice) ?? [], as: UTF8.self)
            if let notice = AgentNotice(text: text) { table.receiver.take(notice) }
        case .agentLeft where fields.bytes(.failedPath) != nil:
            table.receiver.pathFailed(to: String(decoding: fields.bytes(.failedPath) ?? [], as: UTF8.self))
        case .agentLeft(let endpoint, let agent): table.receiver.agentLeft(endpoint, agent)
        case .moveStreams(let handover, _): takeBridges(handover, &descriptors)
        case .moveSession(let handover, let endpoint, let stateBytes): takeSession(handover, endpoint, stateBytes, &descriptors)
        case .sessionTaken(let handover, _): table.receiver.sessionTaken(handover)
        case .noMore:
            isQuiet = true
            table.receiver.siblingIsQuiet()
        default: table.telemetry.controlMessageRefused()
        }
    }

    private func takeData(
        _ endpoint: String, _ agent: [UInt8], _ isUsed: Bool, _ token: TokenDigests, namesVisitors: Bool,
        _ descriptors: inout DescriptorList
    ) {
        guard let descriptor = descriptors.take(.streamSocket) else {
            table.telemetry.controlMessageRefused()
            return
        }
        guard table.receiver.hasRoom(for: endpoint), let stream = try? Stream(table.loop, adopting: descriptor) else { return }
        table.receiver.take(stream, endpoint: endpoint, agent: agent, isUsed: isUsed, token: token, namesVisitors: namesVisitors)
    }

    private func takeBridges(_ handover: UInt64, _ descriptors: inout DescriptorList) {
        while descriptors.count > 0 {
            guard let descriptor = descriptors.take(.streamSocket) else {
                table.telemetry.controlMessageRefused()
                continue
            }
            bridges[handover, default: []].append(descriptor.take())
        }
    }

    private func takeSession(_ handover: UInt64, _ endpoint: String, _ stateBytes: UInt64, _ descriptors: inout DescriptorList) {
        let ends = bridges.removeValue(forKey: handover) ?? []
        var state = ByteBuffer()
        guard let descriptor = descriptors.take(.streamSocket), let memory = descriptors.take(.file),
            stateBytes <= UInt64(Self.sessionBytesMax),
            (try? MemoryFile.read(memory.raw, bytesMax: Int(stateBytes), into: &state)) != nil
        else {
            for number in ends { _ = OwnedDescriptor(number) }
            table.telemetry.controlMessageRefused()
            return refuseSession(handover)
        }
        table.receiver.take(handover, from: sibling, endpoint: endpoint, descriptor, description: state.span, bridges: ends)
    }

    /// The session is lost: its agent comes back by itself, and the giver is not to wait.
    private func refuseSession(_ handover: UInt64) {
        for number in bridges.removeValue(forKey: handover) ?? [] { _ = OwnedDescriptor(number) }
        table.tell(sibling, .sessionTaken(handover: handover, isTaken: false))
    }

    /// The most that a session may bring: what waits for its streams' windows, and for its socket.
    private static let sessionBytesMax = 1_073_741_824

    private func take(_ arrival: Arrival, _ moved: MovedBytes, _ descriptors: inout DescriptorList) {
        guard let descriptor = descriptors.take(.streamSocket) else {
            table.telemetry.controlMessageRefused()
            return
        }
        var input = ByteBuffer()
        switch moved {
        case .inline(let bytes):
            input.append(bytes.span)
        case .inMemory(let length):
            guard let memory = descriptors.take(.file), length <= UInt64(Self.movedBytesMax),
                (try? MemoryFile.read(memory.raw, bytesMax: Int(length), into: &input)) != nil
            else {
                table.telemetry.controlMessageRefused()
                return
            }
        }
        table.receiver.take(descriptor, arrival, input: input)
    }

    /// The most that a moved client may bring: a head, what was pipelined, and what was on its way.
    private static let movedBytesMax = 8_388_608

    override func messageSocketEnded(_ socket: MessageSocket, error: SystemError?) {
        table.ended(sibling)
    }
}
