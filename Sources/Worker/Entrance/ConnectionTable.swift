// The connections of this worker's ports: taken over from the supervisor, which accepted them, or from another worker; given to
// their port; listed until they end, so that a drain finds them.

import PikoBase
import PikoControl
import PikoCrypto
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// A connection in the list.
protocol TrackedConnection: HTTPConnection {
    /// The port it came in at.
    var listener: ListenerKind { get }
    /// Its place in the list; -1: not in it.
    var trackedIndex: Int { get set }
    /// Whether a sibling relays requests over it, which are for tunnels of this worker.
    var isRelayed: Bool { get }
}

/// How a connection came to this worker.
struct Arrival {
    let listener: ListenerKind
    /// The client's address.
    var peer: PeerAddress
    /// How often it has moved between workers, and from which one it came; nil: from outside.
    var moves: UInt8 = 0
    var sibling: UInt32?
    /// A trusted proxy opened it for itself, as for a health check, so access lists don't apply.
    var isVouchedFor = false
    /// It came in at the proxy port for `admin.host`. It counts there, so it takes nothing from the admin port.
    var isForAdminHost = false
    /// Set if a sibling has sent it before its TLS handshake.
    var steered: (step: SteeringStep, sender: UInt32)?
}

/// Makes the connections of one port.
protocol Port: AnyObject {
    func connection(_ arrival: Arrival, over channel: Channel, input: consuming ByteBuffer) -> any TrackedConnection
}

/// All connections of this worker that speak HTTP.
final class ConnectionTable {
    private let loop: Loop
    private let telemetry: WorkerTelemetry
    private let tls: WorkerTLS
    private let siblings: SiblingTable
    private let handover: WorkerHandover
    private let admission: Admission
    private let tunnels: TunnelTable
    let entrances: Entrances
    /// Sorts connections whose port does not say who serves them.
    var reception: Reception!
    /// The handler of each port, ordered by `ListenerKind.place`.
    var ports: [any Port] = []
    private(set) var all: [any TrackedConnection] = []
    /// Connections that speak HTTP/2. `all` has their streams.
    private(set) var http2: [ObjectIdentifier: HTTP2Client] = [:]
    /// Connections that became byte streams and are still open.
    private(set) var relayCount = 0
    /// TCP clients. They count in `relayCount` too.
    private(set) var streams: [ObjectIdentifier: StreamConnection] = [:]
    /// Clients without HTTP that are not joined yet. They count in `relayCount` too.
    private var rawClients: [ObjectIdentifier: RawConnection] = [:]
    private var shedWarning = WarningLimit()
    /// Called when one of them has ended.
    var fell: () -> Void = {}

    init(
        _ loop: Loop, telemetry: WorkerTelemetry, tls: WorkerTLS, siblings: SiblingTable, handover: WorkerHandover, admission: Admission,
        tunnels: TunnelTable, entrances: Entrances
    ) {
        self.loop = loop
        self.telemetry = telemetry
        self.tls = tls
        self.siblings = siblings
        self.handover = handover
        self.admission = admission
        self.tunnels = tunnels
        self.entrances = entrances
    }

    var isRetiring: Bool { handover.isRetiring }

    // MARK: Arrivals

    /// A connection that the supervisor has just accepted. A load balancer's header comes before its TLS.
    func accept(_ descriptor: consuming OwnedDescriptor, _ listener: ListenerKind, _ peer: PeerAddress) {
        let arrival = Arrival(listener: listener, peer: peer)
        // The supervisor has relayed it from another node, so it has neither TLS nor a client address.
        if listener == .admin, AdminForward.isRelayed(descriptor) { return adopt(descriptor, arrival, input: ByteBuffer()) }
        guard !listener.carriesTraffic || telemetry.descriptors.admits(descriptor.raw) else {
            entrances.lost(listener, peer)
            return telemetry.connectionLost(listener)
        }
        let isSorted = reception.sorts(listener)
        let isAnnounced = !isSorted && entrances.isAnnounced(listener, peer)
        // When a reload ends the sharing of a port, workers hear of it before the supervisor applies access lists again.
        guard isSorted && entrances.roles.isShared || listener == .tcp || entrances.mayConnect(listener, peer) else {
            entrances.lost(listener, peer)
            return telemetry.connectionLost(listener)
        }
        let channel: Channel
        do {
            switch isSorted || isAnnounced ? .plain : tls.beginning(listener) {
            case .plain: channel = try Stream(loop, adopting: descriptor)
            case .secure(let context):
                let limit = entrances.rules(listener).headerTime
                let secure = try TLSChannel(tls.engine, adopting: descriptor, context: context, handshakeLimit: limit)
                secure.client = SocketAddress(encoded: peer.bytes.span)
                channel = secure
            case .refused:
                entrances.lost(listener, peer)
                return withoutCertificate(listener)
            }
        } catch {
            entrances.lost(listener, peer)
            return dropped(listener, error)
        }
        begin(channel, listener, isMoved: false)
        if isSorted, let stream = channel as? Stream { return reception.accept(stream, arrival) }
        if isAnnounced, let stream = channel as? Stream {
            return entrances.read(stream, arrival) { [unowned self] channel, arrival, input in
                guard let channel else { return notServed(listener) }
                serve(channel, arrival, input: input)
            }
        }
        entrances.lease(channel, listener, accepted: peer)
        serve(channel, arrival, input: ByteBuffer())
    }

    /// A connection that was at another worker. Nothing moves once TLS has begun. `input`: what was read from it and not served.
    func adopt(_ descriptor: consuming OwnedDescriptor, _ arrival: Arrival, input: consuming ByteBuffer) {
        // `Steering` sends an offered client back if descriptors are short.
        let mayUseReserve = !arrival.listener.carriesTraffic || arrival.steered?.step == .offered
        guard mayUseReserve || telemetry.descriptors.admits(descriptor.raw) else { return telemetry.shed() }
        let channel: Stream
        do {
            channel = try Stream(loop, adopting: descriptor)
        } catch {
            return dropped(arrival.listener, error)
        }
        begin(channel, arrival.listener, isMoved: arrival.sibling != nil || arrival.steered != nil)
        if arrival.steered != nil { return reception.adopt(steered: channel, arrival, input: input) }
        if arrival.listener == .tcp { return reception.adopt(channel, arrival, input: input) }
        entrances.lease(channel, arrival.listener)
        serve(channel, arrival, input: input)
    }

    private func begin(_ channel: Channel, _ listener: ListenerKind, isMoved: Bool) {
        telemetry.connectionOpened(listener, isMoved: isMoved)
        // A socket keeps the options that its first worker gave it.
        if isMoved { return }
        channel.setNoDelay()
        channel.limitUnsent()
    }

    /// Serves a connection that is counted, and whose client is known.
    func serve(_ channel: Channel, _ arrival: Arrival, input: consuming ByteBuffer) {
        let handler: ListenerKind = arrival.isForAdminHost ? .admin : arrival.listener
        let connection = ports[handler.place].connection(arrival, over: channel, input: input)
        track(connection)
        connection.start(isKept: arrival.sibling != nil)
        // The admin port answers to the end: that the node drains is read there.
        if admission.isDraining, arrival.listener.carriesTraffic { connection.finishSoon(quiet: Drain.quiet) }
        if !admission.isDraining, handover.next() != nil, !connection.isRelayed || !tunnels.keepsSessions { connection.moveSoon() }
    }

    func track(_ connection: any TrackedConnection) {
        connection.trackedIndex = all.count
        all.append(connection)
    }

    func track(_ client: HTTP2Client) {
        http2[ObjectIdentifier(client)] = client
        if admission.isDraining || handover.next() != nil { client.goAway() }
    }

    // MARK: Ends

    func untrack(_ client: HTTP2Client) {
        http2[ObjectIdentifier(client)] = nil
        telemetry.connectionClosed(.proxy)
        fell()
    }

    /// The connection left its loop between two requests: it goes to a worker of the newest generation.
    func moveOn(
        _ connection: any TrackedConnection, _ descriptor: consuming OwnedDescriptor, peer: PeerAddress, moves: UInt8 = 0,
        input: Span<UInt8>
    ) {
        let listener = connection.listener
        untrack(connection)
        if let successor = handover.next() {
            siblings.move(descriptor, to: successor, listener: listener, client: peer, moves: moves, input: input)
            return fell()
        }
        var kept = ByteBuffer()
        kept.append(input)
        adopt(descriptor, Arrival(listener: listener, peer: peer, moves: moves), input: kept)
    }

    /// The connection is over, moved, or, with `isOpen`, leaves a socket that is still counted: that of a tunnel, or of HTTP/2.
    func untrack(_ connection: any TrackedConnection, isOpen: Bool = false) {
        let index = connection.trackedIndex
        guard index >= 0 else { return }
        connection.trackedIndex = -1
        let last = all.removeLast()
        if last !== connection {
            all[index] = last
            last.trackedIndex = index
        }
        if !isOpen { telemetry.connectionClosed(connection.listener) }
        fell()
    }

    func track(_ stream: StreamConnection) {
        streams[ObjectIdentifier(stream)] = stream
        relayOpened()
    }

    func untrack(_ stream: StreamConnection) {
        streams[ObjectIdentifier(stream)] = nil
        if stream.hasOwnSocket { telemetry.connectionClosed(.proxy) }
        relayClosed()
    }

    func track(_ client: RawConnection) {
        rawClients[ObjectIdentifier(client)] = client
        relayOpened()
    }

    /// `isOpen`: a `StreamConnection` has its socket now.
    func untrack(_ client: RawConnection, isOpen: Bool) {
        rawClients[ObjectIdentifier(client)] = nil
        if !isOpen { telemetry.connectionClosed(.proxy) }
        relayClosed()
    }

    var count: Int { all.count + streams.count + rawClients.count }

    /// The HTTP and TCP clients of all endpoints.
    var clients: [any EndpointClient] {
        let http: [any EndpointClient] = all.compactMap { $0 as? ProxyConnection }
        return http + Array(streams.values) + Array(rawClients.values)
    }

    /// Counts what running requests and connections have carried so far.
    func countProgress() { for client in clients { client.countProgress() } }

    /// Says what a drain waits for.
    func logRunning() {
        let endpoints = clients.compactMap { $0.request.target.serving?.name }
        guard !endpoints.isEmpty else { return }
        telemetry.log.info(.server, "waiting for open streams") {
            $0.field("streams", endpoints.count)
            $0.field("endpoints", Array(Set(endpoints).sorted().prefix(20)))
            $0.field("hint", "lower grace_period to shut down sooner")
        }
    }

    /// The worker's time is over. Cuts the requests and streams that still run, so that the logs don't blame their services.
    func cutRunning() {
        var endpoints: [String] = []
        for client in clients where !client.mayBeRetried {
            let endpoint = client.request.target.serving?.name ?? ""
            if client.revoke(HTTPError(status: 503, reason: "draining", cause: .draining)) { endpoints.append(endpoint) }
        }
        guard !endpoints.isEmpty else { return }
        telemetry.log.warn(.server, "streams were cut because the worker's time is over") {
            $0.field("streams", endpoints.count)
            $0.field("endpoints", Array(Set(endpoints).sorted().prefix(20)))
            $0.field("hint", "raise reload.drain_timeout for upgrades, or grace_period for shutdowns")
        }
    }

    func relayOpened() { relayCount += 1 }

    func relayClosed() {
        relayCount -= 1
        fell()
    }

    // MARK: What is not served

    /// A connection ended that was counted and never served.
    func notServed(_ listener: ListenerKind) {
        telemetry.connectionClosed(listener)
        fell()
    }

    /// This process is out of descriptors or of handles.
    private func dropped(_ listener: ListenerKind, _ error: any Error) {
        telemetry.connectionLost(listener)
        guard shedWarning.isDue(loop.now) else { return }
        telemetry.log.warn(.server, "connection dropped") { $0.field("error", "\(error)") }
    }

    /// The port is to speak TLS, and its certificates did not come.
    private func withoutCertificate(_ listener: ListenerKind) {
        telemetry.connectionLost(listener)
        entrances.warnOfCertificate(listener)
    }
}
