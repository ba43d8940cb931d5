// Proves that this machine and one node reach each other on every port that nodes need. It changes nothing on either machine.

internal import Glibc
internal import PikoBase
internal import PikoConfig
internal import PikoDocuments
internal import PikoHelpers
internal import PikoJSON
internal import PikoMemory
internal import PikoNodeState
internal import PikoReactor

/// The joining machine's half. The other half is the supervisor's `CallBack`.
final class JoinTrial {
    /// Sends the members of a `knock` request to the node.
    typealias Ask = (JSONValue) throws(CommandFailure) -> JSONValue

    /// One port in one direction.
    final class Way {
        let address: SocketAddress
        let isUDP: Bool
        let isInbound: Bool
        var isOpen = false

        init(_ address: SocketAddress, isUDP: Bool = false, isInbound: Bool) {
            self.address = address
            self.isUDP = isUDP
            self.isInbound = isInbound
        }

        var text: String { "\(address) by \(isUDP ? "UDP" : "TCP")" }
    }

    private let loop: Loop
    private let plan: JSONValue
    private let own: NodeAddress
    private let mark: [UInt8]
    private var ways: [Way] = []
    private var knocks: [(way: Way, knock: PortKnock)] = []
    /// A port that the node needs and can't have.
    private var taken: SocketAddress?
    private var untested = ""
    private var closers: [() -> Void] = []

    /// How long each round waits, in milliseconds.
    private static let pauses = [20, 100, 400, 1_000, 1_500]

    /// `plan`: the node's answer to that step.
    init(plan: JSONValue, own: NodeAddress) throws(CommandFailure) {
        do throws(SystemError) {
            loop = try Loop(backend: .epoll)
        } catch {
            throw CommandFailure("piko: \(error)")
        }
        self.plan = plan
        self.own = own
        mark = Array(plan.text("mark").utf8)
    }

    /// Fails unless all ways to and from the inviting node are open.
    func run(_ invocation: Invocation, peer: SocketAddress, ask: Ask) throws(CommandFailure) {
        let closed = try test(invocation, reached: peer, ask: ask)
        if !untested.isEmpty { Output.complain(untested) }
        guard closed.isEmpty else { throw CommandFailure(explanation(peer: peer)) }
    }

    /// Returns the closed ways. `reached`: an address of the node that has answered already.
    func test(_ invocation: Invocation, reached: SocketAddress? = nil, ask: Ask) throws(CommandFailure) -> [Way] {
        defer { closeSockets() }
        listen(invocation)
        if let taken {
            throw CommandFailure("piko: another program uses \(taken); stop it, and repeat this command. The token still works.")
        }
        ways += outboundWays.filter { $0.isUDP || $0.address != reached }
        return try runRounds(ask)
    }

    /// The same for a node that takes no part. Only connections to its TCP ports can be tested.
    func testWithoutHelp() throws(CommandFailure) -> [Way] {
        defer { closeSockets() }
        ways = outboundWays.filter { !$0.isUDP }
        return try runRounds { _ throws(CommandFailure) in .null }
    }

    private var outboundWays: [Way] {
        var found: [Way] = []
        if let gossip = SocketAddress(text: plan.text("gossip_addr")) {
            found = [Way(gossip, isUDP: true, isInbound: false), Way(gossip, isInbound: false)]
        }
        if let proxy = SocketAddress(text: plan.text("proxy_addr")), !proxy.isLoopback || own.bound.isLoopback {
            found.append(Way(proxy, isInbound: false))
        }
        return found
    }

    private func runRounds(_ ask: Ask) throws(CommandFailure) -> [Way] {
        for pause in Self.pauses where !closed.isEmpty { try round(waiting: .milliseconds(pause), ask) }
        return closed
    }

    private func closeSockets() {
        for close in closers { close() }
        for (_, knock) in knocks { knock.close() }
        loop.runTurn(until: loop.now)
    }

    private var closed: [Way] { ways.filter { !$0.isOpen } }

    private func round(waiting pause: Duration, _ ask: Ask) throws(CommandFailure) {
        for way in closed where !way.isInbound {
            if way.isUDP {
                PortKnock.sendDatagram(mark, from: own.bound, to: way.address, loop)
            } else {
                knocks.append((way, PortKnock(way.address, sending: [], loop)))
            }
        }
        let inbound = closed.filter(\.isInbound)
        let tcp = inbound.filter { !$0.isUDP }.map(\.address.description)
        let udp = inbound.first(where: \.isUDP)?.address.description
        let answer = try ask(JSONValue(fields: ["mark": plan["mark"], "tcp": JSONValue(strings: tcp), "udp": .text(udp)]))
        for way in closed where way.isUDP && !way.isInbound { way.isOpen = answer["heard"] == .bool(true) }
        let deadline = SystemClock.now + pause
        while !closed.isEmpty, loop.now < deadline {
            loop.runTurn(until: deadline)
            for (way, knock) in knocks where knock.isConnected { way.isOpen = true }
        }
    }

    /// Leaves out the ports that flags have put elsewhere, and those that only the server may open.
    private func listen(_ invocation: Invocation) {
        func flag(_ name: String) -> String? { ClusterCommands.value(name, invocation) }
        if flag("cluster.gossip.bind-addr") == nil, flag("cluster.gossip.advertise-addr") == nil {
            listen(at: own.bound, as: own.advertised)
            do throws(SystemError) {
                let socket = try DatagramSocket(loop, adopting: try DatagramSocket.bind(own.bound), bytesMax: 64)
                let way = Way(own.advertised, isUDP: true, isInbound: true)
                socket.delegate = DatagramReader(way, mark)
                ways.append(way)
                closers.append(socket.close)
            } catch {
                skip(own.bound, error)
            }
        }
        let text = flag("proxy.bind-addr") ?? plan.text("proxy_bind_addr")
        guard flag("proxy.advertise-addr") == nil, let port = (try? BindAddress(settingText: text))?.port, port != 0 else { return }
        if let named = SocketAddress(text: text), !named.isUnspecified, named.host != own.bound.host {
            if !named.isLoopback { listen(at: named, as: named) }
            return
        }
        var bound = own.bound
        var advertised = own.advertised
        bound.port = port
        advertised.port = port
        listen(at: bound, as: advertised)
    }

    private func listen(at bound: SocketAddress, as advertised: SocketAddress) {
        let way = Way(advertised, isInbound: true)
        let acceptor = Acceptor(StreamReader(way, mark))
        let listener: Listener
        do throws(SystemError) {
            listener = try Listener(loop, adopting: try Listener.bind(bound), delegate: acceptor)
        } catch {
            return skip(bound, error)
        }
        ways.append(way)
        closers.append {
            listener.close()
            for stream in acceptor.streams { stream.closeNow() }
        }
    }

    private func skip(_ address: SocketAddress, _ error: SystemError) {
        if error.code == EADDRINUSE { taken = address } else { untested += "warning: cannot test the way to \(address): \(error)\n" }
    }

    private func explanation(peer: SocketAddress) -> String {
        var lines = closed.map { way in
            let subject = way.isInbound ? "\(peer.host) cannot reach this machine" : "this machine cannot reach the inviting node"
            return "piko: \(subject) at \(way.text)"
        }
        let seen = VisibleText.escaping(plan.text("seen_as"))
        if seen != own.advertised.host, closed.contains(where: \.isInbound), !ways.contains(where: { $0.isInbound && $0.isOpen }) {
            lines.append("The inviting node sees this machine as \(seen). If this machine is behind NAT, add --address \(seen).")
        }
        if closed.contains(where: { !$0.isInbound && $0.address.host != peer.host }) {
            // A node that has peers can change its address only by a restart, which ends its tokens.
            if plan["has_peers"] == .bool(true) {
                lines.append("To give the inviting node the address \(peer.host), \(PathAdvice.newAddress).")
                lines.append("Then get a new token. If only a firewall is in the way, open it, and use this token again.")
                return lines.joined(separator: "\n")
            }
            lines.append("If the inviting node is behind NAT, run piko server invite-node --address \(peer.host) there.")
        }
        lines.append("Let these ports through the firewalls between the nodes, and repeat this command. The token still works.")
        return lines.joined(separator: "\n")
    }
}

private final class Acceptor: ListenerDelegate {
    private let reader: StreamReader
    private(set) var streams: [Stream] = []

    /// Visitors may come to the proxy port already.
    private static let streamsMax = 256

    init(_ reader: StreamReader) { self.reader = reader }

    override func accepted(_ listener: Listener, descriptor: consuming OwnedDescriptor) {
        guard let stream = try? Stream(listener.loop, adopting: descriptor) else { return }
        if streams.count >= Self.streamsMax { streams.removeFirst().closeNow() }
        streams.append(stream)
        stream.delegate = reader
        stream.resumeReading()
    }
}

private final class StreamReader: ChannelDelegate {
    private let way: JoinTrial.Way
    private let mark: [UInt8]

    init(_ way: JoinTrial.Way, _ mark: [UInt8]) {
        self.way = way
        self.mark = mark
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        if [UInt8](copying: bytes.span) == mark { way.isOpen = true }
    }
}

private final class DatagramReader: DatagramDelegate {
    private let way: JoinTrial.Way
    private let mark: [UInt8]

    init(_ way: JoinTrial.Way, _ mark: [UInt8]) {
        self.way = way
        self.mark = mark
    }

    override func datagram(_ socket: DatagramSocket, bytes: Span<UInt8>, from: SocketAddress) {
        if [UInt8](copying: bytes) == mark { way.isOpen = true }
    }
}
