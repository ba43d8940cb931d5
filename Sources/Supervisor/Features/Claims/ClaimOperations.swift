// Lists and releases claimed hosts and ports, for /api/v1/claims, /status/routes and `piko server release`.

import PikoBase
import PikoConfig
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoGossip
import PikoJSON
import PikoOwners
import PikoServerSettings
import PikoTelemetry

/// The operator's view of the claims.
struct ClaimOperations: OperationSource {
    let keeper: ClaimKeeper
    let lifecycle: Lifecycle
    let log: Logger
    let nodeID: () -> String

    private static let releasing = "claim.release"

    var operations: [Operation] {
        [
            Operation(
                "listClaims", .get("claims"), for: .visitor, parameters: ListQuery.parameters(ClaimDocument.State.self),
                "List the claimed hosts and ports.", run: list),
            Operation(
                "releaseClaim", .delete("claims/{name}"), audit: Self.releasing,
                "Release a host or port. An agent that is still permitted claims it again.", run: releaseOne),
            Operation(command: "release", audit: Self.releasing, run: releaseSeveral),
            Operation(status: .routes) { .array(routes.map(\.json) + claims.map(\.json)) },
        ]
    }

    // MARK: Reading

    private func list(_ call: Call<NoInput, Page<ClaimDocument>>) throws {
        let query = try ListQuery(call.query, states: ClaimDocument.State.words)
        let found = claims.filter { query.matches([$0.target.name, $0.target.endpoint, $0.target.tenant ?? ""], state: $0.state.rawValue) }
        call.reply(query.page(found, key: { $0.target.name }, document: { $0 }))
    }

    private var claims: [ClaimDocument] {
        keeper.store.index.records.values.filter { !$0.isReleased }.sorted { $0.name < $1.name }.map(document)
    }

    private var routes: [RouteDocument] {
        let report = keeper.routeReports()
        func document(_ route: HostRoute, tenant: String) -> RouteDocument {
            let owned = OwnedRoute(route, tenant: tenant)
            var document = RouteDocument()
            document.target = Self.target(.route, owned.name, endpoint: owned.main)
            document.stripsPath = route.stripsPath ? true : nil
            if !route.plan.isEmpty { report(owned).add(to: &document) }
            return document
        }
        var all = keeper.config.proxy.routes.map { document($0, tenant: "") }
        for tenant in keeper.config.upstream.tenants {
            all += tenant.routes.map { document($0, tenant: tenant.id) }
        }
        return all
    }

    private func document(_ claim: Claim) -> ClaimDocument {
        let isBlocked = keeper.policy.objection(to: claim.name, of: claim.endpoint.text, isNew: false) != nil
        let now = ClaimStore.now
        var document = ClaimDocument()
        document.target = Self.target(of: claim)
        document.state = isBlocked ? .blocked : keeper.facts.holds(.use(claim.name)) ? .active : .held
        document.ageSeconds = (now - min(now, claim.granted)) / 1_000
        document.heldUntil = document.state == .active ? nil : DateTime(unixSeconds: claim.heldUntil)
        return document
    }

    private static func target(of claim: Claim) -> ClaimTarget {
        target(claim.name.isPort ? .port : .host, claim.name.text, endpoint: claim.endpoint.text)
    }

    private static func target(_ kind: ClaimTarget.Kind, _ name: String, endpoint: String) -> ClaimTarget {
        let tenant = NameSearch.tenant(endpoint)
        var target = ClaimTarget()
        target.kind = kind
        target.name = name
        target.endpoint = NameSearch.ownName(endpoint)
        target.tenant = tenant.isEmpty ? nil : tenant
        return target
    }

    // MARK: Releasing

    private func releaseOne(_ call: Call<NoInput, DoneDocument>) throws {
        guard let name = ClaimName(call.name.lowercased()) else { throw Self.unclaimed(call.name) }
        try release([name]) { [node = nodeID()] released, failure in
            call.reply(audit: Self.auditEntry(released), at: NodesDocument(confirmed: [node], failure: failure))
        }
    }

    private func releaseSeveral(_ call: Call<ReleaseRequest, ReleaseAnswer>) throws {
        var names: [ClaimName] = []
        for case (let kind, let text?) in [(ClaimTarget.Kind.host, call.input.host), (.port, call.input.port)] {
            guard let name = ClaimName(text), name.isPort == (kind == .port) else {
                throw Refusal(field: kind.rawValue, "\"\(text)\" is not a \(kind)")
            }
            names.append(name)
        }
        try release(names) { released, failure in
            if !released.isEmpty { call.audit(Self.auditEntry(released)) }
            if let failure { return call.refuse(Refusal(.failed, failure)) }
            var answer = ReleaseAnswer()
            answer.released = released
            call.reply(answer, audit: nil)
        }
    }

    /// Frees the names on all nodes. Changes nothing if one of them is not claimed.
    private func release(_ names: [ClaimName], then done: @escaping ([ClaimTarget], _ failure: String?) -> Void) throws(Refusal) {
        guard lifecycle.machine.isServing, !lifecycle.isFrozen else {
            throw Refusal(.conflict, "the node is \(lifecycle.machine.stateName)")
        }
        for name in names where keeper.store.index[name] == nil { throw Self.unclaimed(name.phrase) }
        let released = keeper.store.change { index, now in names.compactMap { index.release($0, now: now) } }
        keeper.flush()
        for claim in released { logRelease(of: claim) }
        keeper.store.file.save { [file = keeper.store.file] _ in
            done(released.map(Self.target(of:)), file.failure.map { "released, but a restart could undo it: \($0); fix server.state_dir" })
        }
    }

    private static func unclaimed(_ name: String) -> Refusal {
        Refusal(.unknown, "nobody has claimed \(name); list the claims with piko server status routes")
    }

    private static func auditEntry(_ released: [ClaimTarget]) -> AuditEntry {
        AuditEntry(
            object: released.map(\.name).joined(separator: " "),
            detail: released.map { "endpoint \($0.endpoint)" }.joined(separator: ", "))
    }

    func logRelease(of claim: Claim) {
        log.info(.server, "claim released") {
            $0.field("claim", claim.name.phrase)
            $0.field("endpoint-id", claim.endpoint.text)
        }
    }
}
