// The listeners of an agent over reloads: those that serve, and those that leave.
//
// Make before break: a listener that was replaced goes on until its successor is connected, or has had the time of one attempt
// for it; then it says go-away and finishes what runs. One that is not connected itself has nothing to keep and goes at once.
// Both serve for a moment, `overlap`: requests that the server's processes passed on among themselves for the sake of the old
// one, before they knew of the new one, still find it.
//
// An agent may have ten thousand listeners, which all connect, or all end, at once. So nothing here looks at all of them when one
// changes: `tally` is kept up to date instead, and an entry knows those that wait for it.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoDatagrams
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTunnels
internal import PikoWire

/// The listeners of the process.
final class ListenerSet {
    /// A listener of the configuration.
    private final class Entry {
        let group: TunnelGroup
        let service: TunnelService
        let watch: ListenerWatch
        let guards: ListenerGuards
        /// nil: its service is not checked.
        var health: HealthCheck?
        /// Its part in the set's tally; nil: it is not in the configuration.
        var counted: Tally?
        /// Set once it leaves.
        var leaving: Leaving?
        /// Listeners that leave once this one is connected.
        var predecessors: [Leaving] = []

        init(_ config: ListenerConfig, _ service: TunnelService, _ group: TunnelGroup) {
            self.service = service
            guards = ListenerGuards(config)
            watch = ListenerWatch(config)
            watch.anyService = service
            self.group = group
        }

        var endpoint: String { watch.endpoint }
        var tunnels: [TunnelListener] { group.tunnels }
        /// Whether requests can reach the service.
        var isConnected: Bool { group.isConnected }
        var hasTried: Bool { tunnels.allSatisfy(\.hasTried) }
        /// What it adds to the tally now.
        var tally: Tally {
            Tally(
                connected: isConnected ? 1 : 0, settled: isConnected || hasTried ? 1 : 0, tunnels: tunnels.count,
                connectedTunnels: tunnels.count(where: \.isConnected))
        }

        // Any of these may end tunnels, and the last one the entry, within the call.
        func start() {
            // With checks it connects when the first one has told how the service is.
            if let health { health.start() } else { connect() }
        }
        func connect() { group.start() }
        func stop() {
            health?.stop()
            group.stop()
        }
        func abandon() {
            health?.stop()
            group.abandon()
        }
    }

    /// A listener that is not in the configuration any more.
    private final class Leaving {
        let entry: Entry
        /// They are numbered in the order in which they left.
        let number: UInt64
        /// Whether it waits for the one that takes its place; otherwise it drains, or will in a moment.
        var isHeld: Bool
        /// Whether it is in `draining`.
        var isDraining = false
        /// Whether it may carry visitors whom its endpoint now refuses.
        var isTooLax = false
        /// Whether no listener has taken its place, or that of its successor.
        var isRemoved = false
        /// When its remaining connections are closed. Later reloads can only bring it forward.
        var deadline = Instant.never
        /// The end of the wait, then of the drain.
        var timer: CallbackTimer?

        init(_ entry: Entry, number: UInt64, isHeld: Bool) {
            self.entry = entry
            self.number = number
            self.isHeld = isHeld
        }
    }

    /// Sums over the listeners of the configuration.
    struct Tally: Equatable {
        /// Listeners that requests can reach.
        var connected = 0
        /// Listeners that are connected or have failed to connect.
        var settled = 0
        var tunnels = 0
        var connectedTunnels = 0

        static func += (sum: inout Tally, part: Tally) {
            sum.connected += part.connected
            sum.settled += part.settled
            sum.tunnels += part.tunnels
            sum.connectedTunnels += part.connectedTunnels
        }

        static func -= (sum: inout Tally, part: Tally) {
            sum.connected -= part.connected
            sum.settled -= part.settled
            sum.tunnels -= part.tunnels
            sum.connectedTunnels -= part.connectedTunnels
        }
    }

    /// How long the old and the new one both serve.
    static let overlap = Duration.milliseconds(250)
    /// The drain of a listener that is too lax.
    private static let shortDrain = Duration.milliseconds(1_500)
    /// Listeners that finish what runs, for each that serves, and at least: beyond that the oldest is cut.
    static let drainingPerListener = 4
    static let drainingLeast = 64

    private let context: ProgramContext
    private let registry: MetricsRegistry
    private lazy var links = SecretLinks(context, environment: ProgramEnvironment.variables)
    private var config: AgentConfig
    /// In the order of the configuration.
    private var servers: [ServerConnector]
    /// In the order of the configuration.
    private var entries: [Entry] = []
    private var tally = Tally()
    /// By number.
    private var leaving: [UInt64: Leaving] = [:]
    private var nextLeaving: UInt64 = 0
    /// Those that drain, in that order; some may have ended since.
    private var draining: [UInt64] = []
    private var drainingCount = 0
    private var isStopping = false
    /// What the process that has replaced this one serves.
    private var successorListeners: ServedListeners?
    /// Endpoints whose service did not answer last.
    private var unreachable: Set<String> = []
    private var network: NetworkWatch?
    private lazy var lockout = Lockout { [unowned self] in endLongWaits() }
    private var nextAsking = Instant(nanoseconds: 0)
    private static let askingInterval = Duration.seconds(2)
    /// How long a listener that was replaced waits for its successor.
    private var holdTime = Duration.zero
    /// Called when a listener's connection came or went, or a first attempt failed.
    var changed: () -> Void = {}
    /// Called when nothing is left after `stop`, also of the replaced processes.
    var finished: () -> Void = {}

    /// The secret behind the listeners' IDs. An upgrade keeps it, and a restart doesn't.
    let seed: String
    private(set) lazy var succession = AgentHandover(self)

    init(
        _ context: ProgramContext, _ registry: MetricsRegistry, _ config: AgentConfig, _ credentials: AgentCredentials, seed: String? = nil
    ) {
        self.seed = seed ?? String(Random.number())
        self.context = context
        self.registry = registry
        self.config = config
        servers = context.tunnels.connectors(config.connect, credentials)
        entries = zip(config.listeners, credentials.services).map { makeEntry($0, $1) }
        identify(entries)
        for entry in entries { count(entry) }
    }

    var watches: [ListenerWatch] { entries.map(\.watch) }
    var servingGroups: [TunnelGroup] { entries.map { $0.group } }
    var leavingGroups: [TunnelGroup] { leaving.values.map { $0.entry.group } }
    /// Nil after `stop`.
    var served: ServedListeners? { isStopping ? nil : ServedListeners(entries.map { ($0.endpoint, $0.guards) }) }
    var count: Int { entries.count }
    var connectedCount: Int { tally.connected }
    /// Whether each is connected or has failed to connect.
    var isSettled: Bool { tally.settled == entries.count }
    /// The tunnels of all listeners, and how many of them are connected.
    var tunnelCounts: (all: Int, connected: Int) { (tally.tunnels, tally.connectedTunnels) }

    /// The endpoints whose service did not answer last. Nothing is known of a service before its first request, or its first health check.
    var unreachableServices: [String] {
        unreachable.isEmpty ? [] : entries.map(\.endpoint).filter(unreachable.contains)
    }

    /// Finds out whether services are there, for people who watch the start.
    func tryServices() { for entry in entries where entry.health == nil { entry.service.tryService() } }

    /// Brings the tally up to date with a listener of the configuration.
    private func count(_ entry: Entry) {
        let now = entry.tally
        if let before = entry.counted { tally -= before }
        tally += now
        entry.counted = now
    }

    /// The listener is not in the configuration any more.
    private func discount(_ entry: Entry) {
        guard let before = entry.counted else { return }
        tally -= before
        entry.counted = nil
    }

    /// Connects all.
    func start() {
        registry.memory = context.tunnels.memory
        do throws(SystemError) {
            network = try NetworkWatch(context.loop) { [unowned self] in TunnelGroup.networkChanged(servingGroups + leavingGroups) }
        } catch {
            context.logger.debug(.main, "cannot watch for changes of this machine's addresses") { $0.field("err", error.description) }
        }
        for entry in entries { entry.start() }
    }

    private func endLongWaits() { for tunnel in entries.flatMap(\.group.tunnels) { tunnel.endLongWait() } }

    /// A router that has forgotten one tunnel has probably forgotten the idle ones too.
    private func askServers() {
        guard context.loop.now >= nextAsking else { return }
        nextAsking = context.loop.now + Self.askingInterval
        for tunnel in entries.flatMap(\.group.tunnels) { tunnel.askServer() }
    }

    /// Goes over to the next configuration, as the plan for it says.
    func apply(_ plan: ReloadPlan, _ next: AgentConfig, _ credentials: AgentCredentials) {
        let urls = next.connect.servers
        if urls == config.connect.servers, next.connect.tls == config.connect.tls {
            for (index, server) in servers.enumerated() {
                server.timeout = next.connect.timeout
                server.keepAlive = next.connect.keepAlive
                server.congestionControl = next.connect.congestionControl
                server.use(context.target(urls[index].isSecure ? credentials.server : nil, host: urls[index].host))
                server.token = next.connect.token
                server.route = credentials.routes[index]
            }
            endLongWaits()
        } else {
            servers = context.tunnels.connectors(next.connect, credentials)
        }
        // What may come back stays until it is known that it does not have to.
        let mayRevert = max(config.revertAfter, next.revertAfter)
        holdTime = mayRevert > .zero ? mayRevert + next.connect.timeout : next.connect.timeout
        config = next
        let old = entries
        var fresh: [Entry] = []
        var added: [Entry] = []
        var replaced: [(Entry, by: Entry)] = []
        entries = zip(plan.sources, zip(next.listeners, credentials.services)).map { source, listener in
            let (config, secure) = listener
            let entry: Entry
            switch source {
            case .kept(let index):
                old[index].service.use(context.target(secure, host: config.address.host))
                return old[index]
            case .keptWithOtherLog(let index):
                old[index].service.use(context.target(secure, host: config.address.host))
                old[index].service.change(AccessLogSettings(config.accessLog))
                return old[index]
            case .replaces(let index):
                entry = makeEntry(config, secure, keeping: (old[index].service as? UDPService)?.shared(with: config))
                entry.group.id = old[index].group.id
                replaced.append((old[index], by: entry))
            case .added:
                entry = makeEntry(config, secure)
                added.append(entry)
            }
            fresh.append(entry)
            return entry
        }
        identify(added)
        for entry in fresh { count(entry) }
        for (entry, _) in replaced { discount(entry) }
        for index in plan.removed { discount(old[index]) }
        for entry in fresh { entry.start() }
        for (entry, successor) in replaced { leave(entry, successor) }
        for index in plan.removed {
            old[index].group.announceStop()
            leave(old[index], nil)
        }
        shortenDrains(for: fresh, removed: Set(plan.removed.map { old[$0].group.id }))
        succession.listenersChanged()
    }

    /// Treats the listeners of the process that has replaced this one like those of a reload.
    func follow(_ served: ServedListeners) {
        successorListeners = served
        guard isStopping else { return }
        for one in leaving.values { limitIfWithdrawn(one) }
    }

    /// An upgrade must not prolong access that a reload has withdrawn, before or after it.
    private func limitIfWithdrawn(_ one: Leaving) {
        if let served = successorListeners {
            if served.lacks(one.entry.endpoint) { one.isRemoved = true }
            if served.isStricter(at: one.entry.endpoint, than: one.entry.guards) { one.isTooLax = true }
        }
        if one.isTooLax || one.isRemoved { limitDrain(of: one) }
    }

    /// Also covers the listeners that earlier reloads have replaced. They have their successor's ID.
    private func shortenDrains(for fresh: [Entry], removed: Set<UInt64>) {
        let successors = Dictionary(grouping: fresh, by: \.endpoint)
        for one in leaving.values where !one.isTooLax {
            one.isTooLax = successors[one.entry.endpoint]?.allSatisfy { $0.guards.areStricter(than: one.entry.guards) } == true
            if removed.contains(one.entry.group.id) { one.isRemoved = true }
            if one.isTooLax || one.isRemoved, one.isDraining { limitDrain(of: one) }
        }
    }

    /// Takes nothing new and ends when what runs is done; `finished` is called then.
    func stop(isReplaced: Bool = false) {
        succession.isShuttingDown = !isReplaced
        if !isReplaced { waitNotice.schedule(after: .seconds(2)) }
        if isStopping { return }
        isStopping = true
        for entry in entries { _ = addLeaving(entry, isHeld: false) }
        entries = []
        tally = Tally()
        for one in inOrder {
            one.isHeld = false
            one.timer?.cancel()
            if !isReplaced { one.entry.group.announceStop() }
            limitIfWithdrawn(one)
            one.entry.stop()
        }
        tellIfFinished()
    }

    /// Says what a slow shutdown waits for.
    private lazy var waitNotice = CallbackTimer(context.loop) { [weak self] in
        guard let self, !leaving.isEmpty || !succession.predecessors.isEmpty else { return }
        let replaced: [String] = succession.predecessors.compactMap { $0.pid.map { "\($0)" } }
        let endpoints: [String] = inOrder.prefix(20).map(\.entry.endpoint)
        context.logger.info(.main, "waiting for open streams") {
            $0.field("endpoints", endpoints)
            if !replaced.isEmpty { $0.field("replaced_pids", replaced) }
            $0.field("hint", "lower grace_period to shut down sooner")
        }
    }

    /// Ends at once.
    func abandon() {
        for one in inOrder { one.entry.abandon() }
    }

    private var inOrder: [Leaving] { leaving.values.sorted { $0.number < $1.number } }

    // MARK: Making

    private func makeEntry(_ listener: ListenerConfig, _ secure: TLSContext?, keeping kept: TunnelService? = nil) -> Entry {
        registry.use(listener.endpointID)
        if kept == nil, listener.makesStrangersLocal {
            context.logger.warn(.main, "strangers on the public port will look local to the service") {
                $0.field("endpoint-id", listener.endpointID)
                $0.field("hint", "make sure that it asks local clients for a password or key too")
            }
        }
        let service = kept ?? makeService(listener, context.target(secure, host: listener.address.host))
        let group = TunnelGroup(
            endpoint: listener.endpointID, service: service, servers: servers, connect: config.connect, context: context.tunnels,
            metrics: registry.connections(of: listener.endpointID), offer: listener.offer)
        let entry = Entry(listener, service, group)
        entry.watch.isConnected = { [weak entry] in entry?.isConnected == true }
        group.finished = { [unowned self, unowned entry] in self.ended(entry) }
        group.observe { [unowned self, weak entry] event in if let entry { self.note(event, of: entry) } }
        for tunnel in entry.group.tunnels {
            tunnel.recovered = { [unowned self] in askServers() }
            tunnel.lockout = lockout
            tunnel.handover = succession
        }
        entry.service.isReported = !listener.health.isEnabled
        // A replay can keep the service alive after its listener has ended.
        entry.service.reachabilityChanged = { [weak self, weak entry] in if let entry { self?.noteReachability(of: entry) } }
        if listener.health.isEnabled { entry.health = makeHealthCheck(listener, context.target(secure, host: listener.address.host), entry) }
        context.logger.info(.main, "starting listener") {
            $0.field("endpoint-id", listener.endpointID)
            $0.field("protocol", listener.protocol.rawValue)
            $0.field("addr", listener.address.settingText)
        }
        return entry
    }

    private func identify(_ added: [Entry]) {
        var taken = Set(entries.map { $0.group.id })
        for entry in added { entry.group.id = AgentHandover.id(of: entry.endpoint, seed: seed, taken: &taken) }
    }

    private func noteReachability(of entry: Entry) {
        if entry.service.isUnreachable { unreachable.insert(entry.endpoint) } else { unreachable.remove(entry.endpoint) }
        for tunnel in entry.tunnels { tunnel.serviceChanged() }
        changed()
    }

    private func makeHealthCheck(_ listener: ListenerConfig, _ tls: TLSTarget?, _ entry: Entry) -> HealthCheck {
        let dialer = context.tunnels.dialer(to: listener.address)
        let settings = HTTPServiceSettings(listener)
        let host = settings.hostHeader.isEmpty ? listener.address.hostField : settings.hostHeader
        let parked = (entry.service as? HTTPService)?.parked
        return HealthCheck(listener.health, dialer, tls: tls, host: host, version: settings.version, parked: parked) {
            [context, unowned entry] isHealthy, isFirst, reason in
            context.logger.log(isHealthy ? .info : .warn, .main, isHealthy ? "service is healthy" : "service is not healthy") {
                $0.field("endpoint-id", listener.endpointID)
                $0.field("addr", dialer.target)
                if !isHealthy { $0.field("err", reason) }
            }
            entry.service.note(isUnreachable: !isHealthy, reason: reason)
            for tunnel in entry.tunnels { tunnel.isHealthy = isHealthy }
            if isFirst { entry.connect() }
        }
    }

    private func makeService(_ listener: ListenerConfig, _ tls: TLSTarget?) -> TunnelService {
        let dialer = context.tunnels.dialer(to: listener.address)
        switch listener.protocol {
        case .http:
            var settings = HTTPServiceSettings(listener)
            settings.link = links.gate(for: listener, in: config)
            return HTTPService(
                endpoint: listener.endpointID, loop: context.loop, dialer: dialer, tls: tls, settings: settings,
                metrics: registry.metrics(of: listener.endpointID), logger: context.logger)
        case .udp:
            registry.udp = context.datagrams.counters
            return UDPService(listener, context)
        case .tcp, .tls:
            return TCPService(
                endpoint: listener.endpointID, loop: context.loop, dialer: dialer, settings: TCPServiceSettings(listener),
                logger: context.logger)
        }
    }

    // MARK: Leaving

    private func addLeaving(_ entry: Entry, isHeld: Bool) -> Leaving {
        let one = Leaving(entry, number: nextLeaving, isHeld: isHeld)
        nextLeaving += 1
        leaving[one.number] = one
        entry.leaving = one
        return one
    }

    private func leave(_ entry: Entry, _ successor: Entry?) {
        // Those that waited for this one wait for its successor, if it has one.
        let waiting = entry.predecessors.filter(\.isHeld)
        entry.predecessors = []
        if let next = successor?.watch.service { for old in waiting.map(\.entry) + [entry] { old.watch.service?.takeGate(of: next) } }
        if let successor { successor.predecessors += waiting } else { for one in waiting { drain(one) } }
        let one = addLeaving(entry, isHeld: successor != nil && entry.isConnected)
        guard one.isHeld, let successor else { return drain(one) }
        successor.predecessors.append(one)
        one.timer = CallbackTimer(context.loop) { [unowned self, unowned one] in
            self.context.logger.warn(.main, "the changed listener is not connected yet; stopping the old one anyway") {
                $0.field("endpoint-id", one.entry.endpoint)
            }
            self.drain(one)
        }
        one.timer?.schedule(after: holdTime)
    }

    private func noteChange(of entry: Entry) {
        if entry.counted != nil { count(entry) }
        if !entry.predecessors.isEmpty, entry.isConnected {
            for one in entry.predecessors where one.isHeld {
                one.isHeld = false
                one.timer = CallbackTimer(context.loop) { [unowned self, unowned one] in self.drain(one) }
                one.timer?.schedule(after: Self.overlap)
            }
            entry.predecessors = []
        }
        changed()
    }

    private func limitDrain(of one: Leaving) {
        one.timer?.cancel()
        let now = context.loop.now
        if config.drainTimeout > .zero { one.deadline = min(one.deadline, now + config.drainTimeout) }
        if one.isRemoved { one.deadline = min(one.deadline, now + config.gracePeriod) }
        if one.isTooLax { one.deadline = min(one.deadline, now + Self.shortDrain) }
        guard one.deadline != .never else { return }
        one.timer = CallbackTimer(context.loop) { [unowned self, unowned one] in
            self.context.logger.warn(.main, "closing the remaining connections") { $0.field("endpoint-id", one.entry.endpoint) }
            one.entry.abandon()
        }
        one.timer?.schedule(at: one.deadline)
    }

    private func drain(_ one: Leaving) {
        one.isHeld = false
        limitDrain(of: one)
        context.logger.info(.main, "listener drains") { $0.field("endpoint-id", one.entry.endpoint) }
        one.isDraining = true
        if draining.count > 2 * drainingCount + Self.drainingLeast { draining.removeAll { leaving[$0] == nil } }
        draining.append(one.number)
        drainingCount += 1
        one.entry.stop()
        cutOldest()
    }

    /// Cuts those that have drained longest when too many do.
    private func cutOldest() {
        guard drainingCount > max(Self.drainingLeast, Self.drainingPerListener * entries.count) else { return }
        let first = draining.firstIndex { leaving[$0] != nil } ?? draining.count
        let oldest = first < draining.count ? leaving[draining[first]] : nil
        draining.removeFirst(min(first + 1, draining.count))
        oldest?.entry.abandon()
    }

    private func note(_ event: TunnelEvent, of entry: Entry) {
        let known: [String] = entry.watch.addresses
        entry.watch.note(event)
        if case .connected = event, let link = entry.watch.service?.settings.link { link.followClock() }
        if let link = entry.watch.service?.settings.link, let url = entry.watch.addresses.first, url != known.first {
            links.save(link, address: url)
        }
        for url in entry.watch.addresses where !known.contains(url) {
            context.logger.info(.main, "public address") {
                $0.field("endpoint-id", entry.endpoint)
                $0.field("url", url)
            }
        }
        switch event {
        case .connected, .refused, .lost: noteChange(of: entry)
        case .certificates: if entry.watch.addresses != known { changed() }
        case .connecting, .claimed, .draining: break
        }
    }

    private func ended(_ entry: Entry) {
        entry.service.close()
        // It may have ended within `stop` or `abandon`, whose callers still use it.
        guard let one = entry.leaving, leaving.removeValue(forKey: one.number) != nil else { return }
        entry.leaving = nil
        if one.isDraining { drainingCount -= 1 }
        one.timer?.cancel()
        context.logger.info(.main, "listener ended") { $0.field("endpoint-id", entry.endpoint) }
        registry.forget(entry.endpoint)
        tellIfFinished()
    }

    func tellIfFinished() {
        if isStopping, leaving.isEmpty, succession.predecessors.isEmpty { finished() }
    }
}

extension AccessLogSettings {
    convenience init(_ config: AccessLogConfig) {
        self.init(
            isDisabled: config.isDisabled, level: config.level,
            requestHeaders: PikoTelemetry.HeaderFilter(
                allow: config.requestHeaders.allowList, block: config.requestHeaders.blockList, showsSecrets: config.showsSecrets),
            responseHeaders: PikoTelemetry.HeaderFilter(
                allow: config.responseHeaders.allowList, block: config.responseHeaders.blockList, showsSecrets: config.showsSecrets),
            isCombined: config.form == .combined, sample: config.sample)
    }
}

extension HTTPServiceSettings {
    init(_ listener: ListenerConfig) {
        timeout = listener.timeout.forConnecting
        responseTimeout = listener.timeout.forResponse
        keepAliveInterval = listener.httpClient.keepAliveTimeout
        idleTimeout = listener.httpClient.idleConnectionTimeout
        idleMax = listener.httpClient.idleConnectionsMax.lasting
        keepsSurplus = listener.httpClient.idleConnectionsMax == .auto
        pathPrefix = listener.address.pathPrefix
        pathEndsInSlash = listener.address.pathEndsInSlash
        responseHeadLimits = HeadLimits(
            bytesMax: listener.httpClient.responseHeadBytesMax, fieldsMax: listener.httpClient.responseHeadersMax)
        let rewrites = listener.hostHeader.lowercased() == ListenerConfig.hostOfService
        hostHeader = rewrites ? listener.address.hostField : listener.hostHeader
        origin = rewrites ? OriginRewrite(host: hostHeader, isSecure: listener.address.isSecure, pathPrefix: pathPrefix) : nil
        serviceAddress = listener.address.hostField
        isLoopback = AddressText.isLoopback(listener.address.host.lowercased())
        // Development servers accept only these names.
        suggestsRewrite = hostHeader.isEmpty && ["localhost", "127.0.0.1", "::1"].contains(listener.address.host)
        // A Unix socket has no name that a service could expect.
        missingHost = listener.address.unixSocket == nil ? "" : "localhost"
        gate = VisitorGate(listener.basicAuth)
        (visitors, webhooks) = (VisitorCheck(listener.rules), WebhookGate(listener.rules))
        version = listener.serviceVersion
        forwardedFor = listener.forwardedFor
        addressTime = listener.httpClient.addressTime
        accessLog = AccessLogSettings(listener.accessLog)
    }
}

extension TCPServiceSettings {
    init(_ listener: ListenerConfig) {
        self.init()
        timeout = listener.timeout.forConnecting
        isZeroCopy = listener.isZeroCopy
        switch listener.proxyProtocol {
        case .off: break
        case .v1: proxyProtocol = .one
        case .v2: proxyProtocol = .two
        }
        accessLog = AccessLogSettings(listener.accessLog)
    }
}
