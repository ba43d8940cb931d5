// Host, path and headers in; tenant and endpoint out.
//
// A route or a claim of the host decides alone. Otherwise a request may mean another endpoint than it names (`AskedName`). The
// exact name comes first, then the supervisor searches for similar ones. Siblings and nodes are told the result, so they never search.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTransport
import PikoWire

/// Finds the endpoint of one request.
struct EndpointResolver {
    /// The one whose guards the request must pass.
    private(set) var endpoint: Endpoint?
    private(set) var tenant: Tenant?
    /// Set if the request opens a TCP stream.
    private(set) var tcp: TCPUpgrade?
    /// Nil if the request can only mean the endpoint that it names.
    private(set) var asked: AskedName?
    /// The result of the search; nil if none was needed.
    private(set) var choice: AskedName.Choice?
    /// The endpoint of the exact name. The route table forgets names that nobody serves.
    private var exact: Endpoint?
    /// Whether the search found another endpoint than the request names.
    private(set) var isRenamed = false
    /// Set if a route or a claim chose the endpoint.
    private(set) var routed: RoutedRequest?
    /// Set if that route has a plan.
    private(set) var course: RouteCourse?
    /// Whether the host has no route, so that only an agent's claim chose the endpoint.
    private(set) var isOnlyClaimed = false
    /// Empty unless the server has a domain.
    private(set) var host = ""
    /// Whether the host has an owner, so that no other tenant may be inferred.
    private(set) var isOwnedHost = false

    init() {}

    /// For an endpoint that is known without a head.
    init(_ endpoint: Endpoint, _ tenants: TenantTable) {
        self.endpoint = endpoint
        tenant = tenants.named(String(decoding: endpoint.tenant, as: UTF8.self))
    }

    /// The endpoint that gets the request: `endpoint`, or a stand-in of its route. Both have the same owner.
    @inline(__always)
    var serving: Endpoint? { course?.standIn ?? endpoint }

    /// Nil unless a tenant or a user has the endpoint.
    func owner(_ port: ProxyPort) -> OwnerTag? { tenant?.mark ?? endpoint.flatMap { port.authentications.users.mark(of: $0) } }

    /// Tells a sibling or node the endpoint's real name. Empty if the request has it.
    var nameField: [UInt8] {
        guard isRenamed, routed != nil || asked?.isHost == true, let endpoint = serving else { return [] }
        return Array("x-piko-endpoint: ".utf8) + endpoint.ownBytes + [0x0D, 0x0A]
    }

    /// Reads the name. `isOurs`: a sibling or node sent the request, so only a header names the tenant. `last`: the endpoint of the
    /// connection's previous request, which saves a lookup.
    mutating func read(_ head: borrowing Head, _ bytes: Span<UInt8>, isOurs: Bool, last: Endpoint?, _ port: ProxyPort) throws(HTTPError) {
        let place = !isOurs && port.hosts.places.hasDomain ? port.hosts.places.place(of: head, bytes) : HostPlace()
        host = place.host
        isOwnedHost = place.owner != nil
        if !isOurs, !port.hosts.targets.isEmpty || port.claimTable.hasHosts, try readRoute(head, bytes, last, port) {
            return
        }
        let prefix = try readTenant(head, bytes, isOurs: isOurs, port.authentications)
        let path = bytes.extracting(head.path(in: bytes))
        if ReservedPath.isReserved(path) {
            let name = try ReservedPath.tcpEndpoint(path)
            tcp = try TCPUpgrade(head, bytes)
            endpoint = try Self.endpoint(prefix, Array(name.utf8).span, last, port.routes)
        } else if let range = try EndpointName.endpoint(from: head, bytes: bytes) {
            if !isOurs {
                let isByHeader = head.firstValue(of: .xPikoEndpoint)?.isEmpty == false
                if place.needsRoute, !isByHeader || port.config.visitors.isHTTPPublic { throw Self.noHost }
                if isByHeader, port.config.visitors.isHTTPPublic { try Self.checkHost(head, bytes, range, port) }
            }
            endpoint = try Self.endpoint(prefix, bytes.extracting(range), last, port.routes)
        } else {
            throw HTTPError(status: 400, reason: "missing endpoint id")
        }
        guard let owner = place.owner, let endpoint else { return }
        // The first label has named the owner, unless something else chose the endpoint.
        let isByLabel = tcp == nil && !head.contains(.xPikoEndpoint) && tenant?.id == owner.tenant
        if isByLabel || port.hosts.places.map.permits(endpoint.name, at: place) { return }
        self.endpoint = nil
        throw Self.otherOwner
    }

    /// Where visitors need no token, the header must not let one user answer under another's host: browsers would send that host's
    /// cookies, and cache the response for it.
    private static func checkHost(_ head: borrowing Head, _ bytes: Span<UInt8>, _ name: Range<Int>, _ port: ProxyPort) throws(HTTPError) {
        let host = String(decoding: EndpointName.host(from: head, bytes: bytes), as: UTF8.self)
        guard let label = port.entrances.roles.ownHosts.usual.endpoint(of: host), label != ServerDomain.clientLabel,
            label != String(decoding: [UInt8](copying: bytes.extracting(name)), as: UTF8.self).lowercased()
        else { return }
        throw HTTPError(status: 400, reason: "x-piko-endpoint names another endpoint than the host")
    }

    /// Returns false if the host has neither routes nor a claim. Headers can't lead away from a route.
    private mutating func readRoute(_ head: borrowing Head, _ bytes: Span<UInt8>, _ last: Endpoint?, _ port: ProxyPort) throws(HTTPError)
        -> Bool
    {
        guard let range = EndpointName.hostRange(of: head, bytes: bytes) else { return false }
        let (tenants, path) = (port.authentications.tenants, bytes.extracting(head.path(in: bytes)))
        let target: HostTable.Target
        var (matchedBytes, strippedBytes) = (0, 0)
        switch port.hosts.tree.match(host: bytes.extracting(range), path: path) {
        case .route(let index, let pathBytes):
            let route = port.hosts.targets[index]
            target = Self.exactIngress(below: route, head, bytes, port) ?? route
            matchedBytes = pathBytes
            if route.stripsPath, target.plan?.prepared.answer == nil { strippedBytes = pathBytes }
        case .otherHost:
            guard port.claimTable.hasHosts,
                let name = port.claimTable.endpoint(ofHost: String(decoding: EndpointName.host(from: head, bytes: bytes), as: UTF8.self))
            else { return false }
            (target, isOnlyClaimed) = (HostTable.Target(endpoint: name), true)
        case .otherPath: throw Self.noRoute
        case .ambiguous: throw Self.ambiguous
        }
        tenant = target.tenant.isEmpty ? nil : tenants.named(target.tenant)
        guard target.tenant.isEmpty || tenant != nil else { throw Self.noRoute }
        let found = last.flatMap { $0.isNamed(target.bytes.span) ? $0 : nil } ?? port.routes.endpoint(named: target.endpoint)
        // A sibling or node would take a reserved path for the name of an endpoint.
        if ReservedPath.isReserved(path.extracting(droppingFirst: strippedBytes)) {
            guard strippedBytes == 0, try ReservedPath.tcpEndpoint(path).utf8.elementsEqual(found.ownBytes) else { throw Self.noRoute }
            tcp = try TCPUpgrade(head, bytes)
        }
        (endpoint, isRenamed, routed) = (found, true, RoutedRequest(strippedBytes: strippedBytes))
        if let plan = target.plan?.prepared { try follow(plan, matchedBytes: matchedBytes, head, bytes) }
        return true
    }

    /// A stream goes to `endpoint_id` alone, and would get around a route that rewrites or answers.
    @inline(never)
    private mutating func follow(_ plan: PreparedPlan, matchedBytes: Int, _ head: borrowing Head, _ bytes: Span<UInt8>) throws(HTTPError) {
        if tcp != nil {
            guard plan.rewrite == nil, plan.answer == nil else { throw Self.noRoute }
            return
        }
        if let paths = plan.rewrite {
            if paths.shared.mayBeLeft(by: head, bytes) { throw Self.ambiguous }
            routed = RoutedRequest(strippedBytes: 0, rewrite: (paths, matchedBytes))
        }
        course = RouteCourse(plan, matchedBytes: matchedBytes)
    }

    /// The host's own endpoint, if the route is that of a wildcard Ingress and another Ingress has claimed exactly this host.
    private static func exactIngress(below route: HostTable.Target, _ head: borrowing Head, _ bytes: Span<UInt8>, _ port: ProxyPort)
        -> HostTable.Target?
    {
        guard port.claimTable.hasHosts, route.bytes.contains(UInt8(ascii: "_")),
            let name = port.claimTable.endpoint(ofHost: String(decoding: EndpointName.host(from: head, bytes: bytes), as: UTF8.self)),
            IngressEndpoint(name)?.wildcard == route.endpoint
        else { return nil }
        return HostTable.Target(endpoint: name)
    }

    private static let ambiguous = HTTPError(status: 400, reason: "ambiguous path")
    private static let noHost = HTTPError(status: 404, reason: "no route or claim for this host", cause: .misdirected)
    private static let otherOwner = HTTPError(status: 404, reason: "this host belongs to another owner", cause: .misdirected)
    private static let noRoute = HTTPError(status: 404, reason: "no route for this path", cause: .misdirected)

    /// Returns the tenant's name and a slash, or nothing.
    private mutating func readTenant(
        _ head: borrowing Head, _ bytes: Span<UInt8>, isOurs: Bool, _ all: Authentications
    ) throws(HTTPError) -> [UInt8] {
        guard isOurs else {
            tenant = try all.tenant(ofClient: head, bytes)
            return tenant?.prefix ?? []
        }
        let claim = try TenantTable.claim(head, bytes)
        if claim.isEmpty { return [] }
        guard !claim.contains(EndpointName.separator), let id = ReservedPath.text(claim.span) else { throw TenantTable.unknown }
        tenant = all.tenants.named(id)
        return claim + [EndpointName.separator]
    }

    private static func endpoint(_ prefix: [UInt8], _ name: Span<UInt8>, _ last: Endpoint?, _ routes: RouteTable) throws(HTTPError)
        -> Endpoint
    {
        if prefix.isEmpty { return try endpoint(named: name, last, routes) }
        let whole = prefix + [UInt8](copying: name)
        return try endpoint(named: whole.span, last, routes)
    }

    private static func endpoint(named whole: Span<UInt8>, _ last: Endpoint?, _ routes: RouteTable) throws(HTTPError) -> Endpoint {
        if let last, last.isNamed(whole) { return last }
        guard whole.count <= EndpointName.bytesMax, let text = ReservedPath.text(whole) else {
            throw HTTPError(status: 400, reason: "invalid endpoint id")
        }
        return routes.endpoint(named: text)
    }

    /// Notes what else a client's request could mean. Returns whether `search` must find out.
    mutating func allowSimilar(_ head: borrowing Head, _ port: ProxyPort) -> Bool {
        let findsTenant = tenant == nil && !isOwnedHost && port.config.infersTenant && !port.authentications.tenants.isEmpty
        let isHost = tcp == nil && !head.contains(.xPikoEndpoint)
        guard routed == nil, isHost || findsTenant, let endpoint else { return false }
        asked = AskedName(name: endpoint.name, isHost: isHost, findsTenant: findsTenant)
        exact = endpoint
        return !endpoint.isKnownServed
    }

    /// Settles on an endpoint. Returns false if `ask` has sent the supervisor a question: call it again after the answer.
    mutating func search(_ port: ProxyPort, ask: (Endpoint) -> Bool) -> Bool {
        guard let asked, let exact = port.routes.known(asked.name) ?? exact else { return true }
        let tenants = port.authentications.tenants
        var choice = AskedName.Choice.none
        let wait = port.config.reconnectWait.time(isAfterDrain: exact.wasLostInDrain)
        if exact.isKnownServed || exact.isWaited(for: wait, now: port.context.loop.now) {
            choice = .endpoint(asked.name)
        } else if let found = port.routes.found(for: asked.name) {
            choice = asked.choose(found) { tenants.named($0) != nil }
        } else if ask(exact.isKnownUnserved ? port.routes.question(for: asked.name) : exact) {
            return false
        }
        var found = exact
        if case .endpoint(let name) = choice, !name.utf8.elementsEqual(exact.name.utf8) { found = port.routes.endpoint(named: name) }
        if asked.findsTenant { tenant = tenants.named(String(decoding: found.tenant, as: UTF8.self)) }
        (endpoint, isRenamed, self.choice) = (found, found !== exact, choice)
        // Another request may have made the table's entry anew. Without the earlier one's loss, this failure would not be counted.
        if choice == .none, exact.lostAt == nil, let earlier = self.exact, earlier.lostAt != nil { endpoint = earlier }
        return true
    }
}
