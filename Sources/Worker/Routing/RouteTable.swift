// What this worker knows of endpoints: its own tunnels, a cached copy of the supervisor's answer, and who waits for one.
//
// The supervisor's table is the truth. An answer is cached until the supervisor says that the endpoint changed
// (`routeChanged`, sent before anybody can rely on the change). "Nobody has it" is never cached: a question
// costs some microseconds, and a stale no would refuse an agent that has just come. A flood of unknown names is held by
// the rate of questions instead.

import PikoBase
import PikoControl
import PikoMemory
import PikoWire

/// An endpoint that this worker has tunnels of, or was asked for.
final class Endpoint {
    /// The whole name: "TENANT/ENDPOINT" of a tenant's.
    let name: String
    let bytes: [UInt8]
    /// The tenant's name; empty: none.
    let tenant: [UInt8]
    /// The name without the tenant's, as text and bytes.
    let ownName: String
    let ownBytes: [UInt8]
    /// This worker's own tunnels.
    #if !DEBUG
        @safe @exclusivity(unchecked)
    #endif
    fileprivate(set) var tunnels: [Tunnel] = [] {
        didSet {
            plainTunnels = tunnels.filter { $0.agent == nil }
            agents = nil
        }
    }
    /// The endpoint's agents at all workers, by `agentKey`; nil: out of date.
    var agents: [AgentPlace]?
    let agentKey: UInt64
    /// Those whose agent opens no data connections.
    private(set) var plainTunnels: [Tunnel] = []
    /// How far the turn of the sessions without data connections has come; see `choosesData`.
    private var plainTurn = 0
    /// This worker's data connections; nil: it has none.
    var data: DataPool?
    /// The supervisor's answer: all workers that hold tunnels. nil: not asked, or out of date.
    fileprivate(set) var route: [RouteEntry]? {
        didSet {
            agents = nil
            if route == nil { remote = [] }
        }
    }
    /// And the other nodes that do; empty without a route.
    fileprivate(set) var remote: [RemoteEntry] = []
    /// Whether the supervisor's last answer counted more than one tunnel in the cluster.
    fileprivate(set) var hasSeveralTunnels = false
    /// When the node lost its last tunnel; nil: it has one, or that is long ago.
    fileprivate(set) var lostAt: Instant?
    /// Whether the supervisor's last answer said that this tunnel was at a draining node.
    var wasLostInDrain = false
    var listeners = EndpointListeners()
    lazy var bodyEndings = BodyEndings()
    /// Cached by `AffinityCookie`.
    var cookieName: [UInt8] = []
    var waiting = WaitingRequests()
    private var isServingWaiting = false
    /// What its clients have cost this worker: one for each request, and for each 32 KiB of a body.
    var work: UInt64 = 0
    /// Where its traffic is counted.
    var traffic: TrafficPlace?
    /// Where its tenant's usage is counted.
    var usage: TrafficPlace?
    /// Cached by `VisitorRules`.
    var policy: EndpointPolicy?
    var visitorKey: String?
    /// Cached by `ClientField`.
    var clientLine: [UInt8] = []
    /// Whether its latest data connection has offered `Direct.visitor`.
    var dataNamesVisitors = false
    /// Cached by `UserDirectory`.
    var user: (version: Int, quotas: OwnerQuotas?, mark: OwnerTag?) = (0, nil, nil)
    private var turn = 0
    fileprivate var isAsked = false
    /// Whether the supervisor's last answer knew the endpoint, and no change has been reported since.
    fileprivate var hasCurrentAnswer = false
    /// Whether the table has it; one that was forgotten is of no use to whoever still holds it.
    fileprivate(set) var isKnown = true
    /// Its requests that have memory reserved (`StreamAdmission`).
    var reservations = 0

    fileprivate init(_ name: String) {
        self.name = name
        let bytes = Array(name.utf8)
        let slash = bytes.firstIndex(of: EndpointName.separator)
        self.bytes = bytes
        agentKey = AgentRegion.key(bytes.span)
        tenant = slash.map { Array(bytes[..<$0]) } ?? []
        ownBytes = slash.map { Array(bytes[($0 + 1)...]) } ?? bytes
        ownName = slash == nil ? name : String(decoding: ownBytes, as: UTF8.self)
    }

    /// Whether nothing of this worker hangs on it.
    fileprivate var isUnused: Bool { tunnels.isEmpty && data == nil && waiting.isEmpty }

    /// Whether it is the table's endpoint for the name of these bytes.
    func isNamed(_ name: Span<UInt8>) -> Bool {
        guard isKnown, name.count == bytes.count else { return false }
        for index in name.indices where name[index] != bytes[index] { return false }
        return true
    }

    /// Whether the supervisor will report the endpoint's next change to this worker (Supervisor/Routes/RouteWatchers.swift).
    var isWatched: Bool { hasCurrentAnswer || !tunnels.isEmpty }

    /// Whether a data connection waits here, and may be used.
    var hasIdleData: Bool { data?.hasIdle ?? false }

    /// Whether agents open data connections for the endpoint, as far as it is known here.
    var isDirect: Bool {
        data != nil || plainTunnels.count < tunnels.count || route?.contains { $0.directTunnels > 0 || $0.hasData } ?? false
    }

    /// Whether the next request goes over a data connection. A session whose agent opens none is served by this worker alone,
    /// data connections by all, so it has that many turns for one of an agent with data connections.
    func choosesData(workers: Int) -> Bool {
        guard let data, !plainTunnels.isEmpty else { return true }
        let plain = plainTunnels.count * workers
        let total = plain + data.agentCount
        plainTurn += plain
        if plainTurn < total { return true }
        plainTurn -= total
        return false
    }

    /// Whether this worker alone can serve it, now or in a moment.
    var isServedHere: Bool { !tunnels.isEmpty || (data?.reusableCount ?? 0) > 0 }

    /// Whether somebody serves it, here or elsewhere, as far as this worker knows. Data connections that an agent left at other workers
    /// don't count.
    var isKnownServed: Bool {
        if isServedHere || !remote.isEmpty { return true }
        guard let route, !route.isEmpty else { return false }
        return lostAt == nil || route.contains { $0.tunnels > 0 }
    }

    /// Whether the supervisor has just said that nobody does.
    var isKnownUnserved: Bool { route != nil && !isKnownServed }

    /// Whether its last agent left so short a time ago that requests wait for it.
    func isWaited(for time: Duration, now: Instant) -> Bool { isKnownUnserved && lostAt.map { now < $0 + time } ?? false }

    /// Whether it is no endpoint, but a search for some (Control/NameSearch.swift).
    fileprivate var isQuestion: Bool { NameSearch.searched(name) != nil }

    /// A stream may open, or who could have opened one is no longer there: those that waited longest go first. Who finds no room waits
    /// again.
    func serveWaiting() {
        // The last of them may end a drain, which closes the tunnels.
        guard !waiting.isEmpty, !isServingWaiting else { return }
        isServingWaiting = true
        defer { isServingWaiting = false }
        var left = waiting.count
        while left > 0, hasIdleData || !isServedHere || tunnels.contains(where: { !$0.isFull || $0.hasIdle }),
            let request = waiting.takeFirst(for: .stream)
        {
            left -= 1
            request.goOn(.stream)
        }
    }

    /// An agent may be back: all that wait for one are routed anew.
    func agentMayBeBack() {
        guard !waiting.isEmpty else { return }
        for request in waiting.takeAll(for: .agent) { request.goOn(.agent) }
    }

    /// Nobody has a tunnel of it, whatever the table says.
    func noteLoss(at now: Instant) { if lostAt == nil { lostAt = now } }

    /// A number that is one higher each time, to begin with another tunnel.
    func nextTurn() -> Int {
        turn &+= 1
        return turn
    }
}

/// The endpoints of one worker.
final class RouteTable {
    private var endpoints: [ExactName: Endpoint] = [:]
    let worker: UInt32
    /// Workers that share the node's clients.
    var workerCount = 1
    /// Whether clients can be sent to that sibling. The table may name one that is about to end.
    var isLinked: (UInt32) -> Bool = { _ in true }
    /// For choices among workers.
    var random = TraceNumbers()
    private var second: UInt64 = 0
    private var askedInSecond = 0
    /// Whether anything was searched for.
    private var hasSearched = false

    /// Questions to the supervisor that one second may bring, and after how many of them nothing is searched for: names that nobody has
    /// must not take the place of those that agents listen on.
    static let questionsPerSecondMax = 5_000
    static let searchesPerSecondMax = 2_500
    /// Endpoints remembered that have no tunnel here.
    static let cachedMax = 65_536

    init(worker: UInt32) {
        self.worker = worker
    }

    /// The endpoint of that name, made when it is new.
    func endpoint(named name: String) -> Endpoint {
        if let known = endpoints[name] { return known }
        if endpoints.count >= Self.cachedMax { forgetUnused() }
        let fresh = Endpoint(name)
        endpoints[name] = fresh
        return fresh
    }

    /// The search for endpoints that have this name when the case of letters or the tenant does not count.
    func question(for name: String) -> Endpoint {
        hasSearched = true
        return endpoint(named: NameSearch.question(for: name))
    }

    /// What that search found; nil: it is not known, or out of date.
    func found(for name: String) -> [RemoteEntry]? {
        guard hasSearched, let question = known(NameSearch.question(for: name)), question.route != nil else { return nil }
        return question.remote
    }

    /// Discards the results of searches.
    func forgetSearches() {
        for endpoint in endpoints.values where endpoint.isQuestion { endpoint.route = nil }
    }

    /// The endpoint of that name, if there is one.
    func known(_ name: String) -> Endpoint? { endpoints[name] }

    /// Closes all data connections that wait, and takes no more.
    func closeData() {
        for endpoint in endpoints.values { endpoint.data?.close() }
    }

    private func forgetUnused() {
        for endpoint in endpoints.values where endpoint.isUnused { forget(endpoint) }
    }

    private func forget(_ endpoint: Endpoint) {
        endpoint.isKnown = false
        endpoints[endpoint.name] = nil
    }

    func add(_ tunnel: Tunnel) {
        // It may have been forgotten while the tunnel waited for its registration.
        if !tunnel.endpoint.isKnown { tunnel.endpoint = endpoint(named: tunnel.endpoint.name) }
        tunnel.endpoint.tunnels.append(tunnel)
    }

    /// Takes the tunnel out of routing; false when it was out already.
    func remove(_ tunnel: Tunnel) -> Bool {
        guard let index = tunnel.endpoint.tunnels.firstIndex(where: { $0 === tunnel }) else { return false }
        tunnel.endpoint.tunnels.remove(at: index)
        // Who else has one, and since when nobody has, is asked anew.
        tunnel.endpoint.route = nil
        return true
    }

    /// What is known of the endpoint, for the request's `RouteMachine`.
    func facts(_ endpoint: Endpoint) -> RouteFacts {
        var facts = RouteFacts()
        facts.worker = worker
        facts.workerCount = workerCount
        facts.tunnels = endpoint.tunnels.count
        facts.plainTunnels = endpoint.plainTunnels.count
        facts.dataConnections = endpoint.data?.reusableCount ?? 0
        facts.hasIdleData = endpoint.hasIdleData
        facts.needsTunnelCount = endpoint.route == nil && endpoint.data?.hasForeign == true
        facts.hasSeveralTunnels = endpoint.hasSeveralTunnels
        facts.isDirect = endpoint.isDirect
        facts.hasNodes = !endpoint.remote.isEmpty
        facts.lostAt = endpoint.lostAt
        facts.hasCurrentAnswer = endpoint.hasCurrentAnswer
        guard let known = endpoint.route else { return facts }
        func isReachable(_ entry: RouteEntry) -> Bool { entry.worker == worker || isLinked(entry.worker) }
        facts.workers = known.allSatisfy(isReachable) ? known : known.filter(isReachable)
        facts.hasEndingWorkers = facts.workers?.count != known.count
        return facts
    }

    // MARK: Questions to the supervisor

    /// Notes that `request` waits for the supervisor's answer. nil: the rate of questions is used up. True: the
    /// question must be sent; false: it is on its way already.
    func ask(_ asked: Endpoint, for request: Router?, now: Instant) -> Bool? {
        // The answer goes to the table's endpoint of that name.
        let endpoint = asked.isKnown ? asked : endpoint(named: asked.name)
        if !endpoint.isAsked {
            let second = now.nanoseconds / 1_000_000_000
            if second != self.second {
                self.second = second
                askedInSecond = 0
            }
            guard askedInSecond < (endpoint.isQuestion ? Self.searchesPerSecondMax : Self.questionsPerSecondMax) else { return nil }
            askedInSecond += 1
        }
        request?.wait(for: .answer, at: endpoint)
        defer { endpoint.isAsked = true }
        return !endpoint.isAsked
    }

    /// The supervisor's answer; returns who waited for it.
    func answered(
        _ name: String, _ entries: [RouteEntry], remote: [RemoteEntry] = [], lostAt: Instant?
    ) -> (endpoint: Endpoint, waiting: [Router]) {
        let endpoint = endpoint(named: name)
        endpoint.isAsked = false
        endpoint.hasCurrentAnswer = !entries.isEmpty || !remote.isEmpty || lostAt != nil
        endpoint.route = entries
        endpoint.remote = remote
        let ownTunnels = entries.reduce(0) { $0 + Int($1.tunnels) }
        let otherTunnels = remote.reduce(0) { $0 + Int($1.listeners) }
        endpoint.hasSeveralTunnels = ownTunnels + otherTunnels > 1
        endpoint.lostAt = lostAt
        return (endpoint, endpoint.waiting.takeAll(for: .answer))
    }

    /// Ends the time in which an answer counts that named nobody.
    func forgetIfEmpty(_ endpoint: Endpoint) {
        if endpoint.route?.isEmpty == true, endpoint.remote.isEmpty || endpoint.remote.contains(where: { $0.listeners == 0 }) {
            endpoint.route = nil
        }
        if endpoint.isUnused, endpoint.route == nil { forget(endpoint) }
    }

    /// Whether the supervisor's answer was on its way while this worker's last tunnel of the endpoint ended: a newer one follows.
    func isOutdated(_ endpoint: Endpoint) -> Bool {
        endpoint.tunnels.isEmpty && endpoint.route?.contains { $0.worker == worker && $0.tunnels > 0 } ?? false
    }

    /// What is cached turned out to be wrong: it is asked for again.
    func doubt(_ endpoint: Endpoint) { endpoint.route = nil }

    /// The supervisor says that what is cached is out of date.
    func changed(_ name: String) {
        if hasSearched { for question in NameSearch.questions(about: name) { known(question)?.route = nil } }
        guard let endpoint = known(name) else { return }
        // Requests that are served here don't wait for the next answer, and may need these nodes meanwhile.
        let remote = endpoint.tunnels.isEmpty ? [] : endpoint.remote
        endpoint.route = nil
        endpoint.remote = remote
        endpoint.hasCurrentAnswer = false
        endpoint.wasLostInDrain = false
        endpoint.agentMayBeBack()
    }

    /// The endpoints of which there are data connections here.
    var endpointsWithData: [Endpoint] { endpoints.values.filter { $0.data != nil } }

    /// A sibling ended: nobody is sent there any more.
    func siblingGone(_ worker: UInt32) {
        for endpoint in endpoints.values {
            if endpoint.isQuestion || endpoint.route?.contains(where: { $0.worker == worker }) == true { endpoint.route = nil }
        }
    }
}
