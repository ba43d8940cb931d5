// What the rules have found out about one request, and how that changes the request and its response on their way.

import PikoBase
import PikoControl
import PikoMemory
import PikoTransport
import PikoWire

/// One request that rules or a login concern. Other requests have none.
final class Visit {
    let policy: EndpointPolicy
    /// Set while a stand-in of the route has the request. `policy` has all of its rules.
    var standInPolicy: EndpointPolicy?
    /// The client's address, as the worker that has the client saw it.
    let address: IPAddress?
    var visitor: Visitor?
    /// Set if a rule's `jwt` has checked one.
    var accessToken: CheckedToken?
    /// The rules whose login that token has replaced.
    var skippedLogins: [PreparedRule] = []
    /// Set if `max_visitor_rate` has refused the request.
    var retrySeconds: UInt64?
    /// The request had a session, but another origin's page may have sent it.
    var isForgeable = false
    /// A guard has let this request pass, but may refuse the visitor at other paths.
    var isStranger = false
    var edits: FieldEdits
    /// The values of `Authorization` from forward auth. A check may echo the visitor's token, so they are judged when the request leaves.
    var authorizations: [[UInt8]] = []
    /// How many of the policy's rules have had their forward auth.
    var checkedRules = 0
    /// The Set-Cookie lines of forward auth, for the response.
    var cookieLines: [UInt8] = []

    init(_ policy: EndpointPolicy, address: IPAddress?, edits: FieldEdits = FieldEdits()) {
        self.edits = edits
        self.policy = policy
        self.address = address
    }

    /// Nil if the next worker has nothing to know.
    var proof: VisitProof? {
        if policy.rules.isEmpty, visitor == nil, standInPolicy == nil { return nil }
        return VisitProof(digest: (standInPolicy ?? policy).digest, address: address, visitor: visitor)
    }

    // MARK: The request

    /// `edits`, with the last of `authorizations` that the client's service may get.
    func allEdits(for client: ProxyConnection) -> FieldEdits {
        var all = edits
        all.added += TokenGuard.line(of: authorizations, for: client)
        return all
    }

    /// Prepares the request for an agent. Only this last step names the visitor in headers.
    static func prepareForAgent(_ client: ProxyConnection) {
        let traits = client.router.route.servedBy?.traits ?? []
        ExchangeRules.set(client, ownFields: traits.checksVisitors ? statement(client) : ClientField.line(for: client, traits))
        let forListener = hidingField(forAgentOf: client) + RoutePrefix.line(forAgentOf: client)
        guard let visit = client.request.visit else {
            if forListener.isEmpty { return edit(client, nil) }
            var edits = FieldEdits()
            edits.identity = forListener
            return edit(client, edits)
        }
        var edits = visit.allEdits(for: client)
        let lines = visit.visitor?.lines ?? []
        edits.identity = forListener.isEmpty ? lines : lines + forListener
        edit(client, edits)
    }

    /// Prepares the request for a sibling, and returns the field that proves its checks.
    static func prepareForSibling(_ client: ProxyConnection) -> [UInt8] {
        edit(client, client.request.visit?.allEdits(for: client))
        return (client.request.visit?.proof?.siblingField ?? []) + HiddenFields.field(hiddenNames(client))
    }

    /// The same for a node. `fields`: the request's `HopProof.fields`.
    static func prepareForNode(_ client: ProxyConnection, after fields: [UInt8]) -> [UInt8] {
        edit(client, client.request.visit?.allEdits(for: client))
        let hiding = HiddenFields.field(hiddenNames(client))
        guard let proof = client.request.visit?.proof else { return hiding }
        let host = client.withHeadBytes { EndpointName.host(from: client.head, bytes: $0) }
        return proof.nodeField(host: host, after: fields, client.port.hopProof) + hiding
    }

    /// Every request that leaves this worker passes here.
    @inline(__always)
    private static func edit(_ client: ProxyConnection, _ edits: FieldEdits?) {
        if client.head.mayEndServiceConnection { ExchangeRules.mark(client, isAdmitted: isAdmitted(client)) }
        guard client.head.contains(.authorization) else { return ExchangeRules.edit(client, edits) }
        ExchangeRules.edit(client, TokenGuard.removingToken(of: client, besides: edits))
    }

    /// The worker that has the client decides on the `AdmissionMark`. Others pass it on.
    private static func isAdmitted(_ client: ProxyConnection) -> Bool {
        client.request.origin.isOurs ? client.head.hasAdmissionMark : client.request.visit?.isStranger != true
    }

    /// The request's fields that rules set. A forward auth question has those of another endpoint's rules.
    static func hiddenNames(_ client: ProxyConnection) -> [String] {
        let isTold = client.head.contains(.xPikoHide) && (client.request.origin.isOurs || client.request.origin.isCheck)
        if isTold { return client.withHeadBytes { HiddenFields.names(client.head, $0) } }
        return client.request.visit?.policy.hiddenNames ?? []
    }

    /// Only Piko's own HTTP listeners offer gRPC. Other agents would pass the field on to the service.
    private static func hidingField(forAgentOf client: ProxyConnection) -> [UInt8] {
        let names = hiddenNames(client)
        guard !names.isEmpty, client.router.route.servedBy?.traits.contains(.carriesGRPC) == true else { return [] }
        return HiddenFields.field(names)
    }

    /// Tells an agent with rules of its own who the visitor is: `visitor KEY ADDRESS SUBJECT EMAIL DOMAIN -`. Without it, the agent refuses.
    private static func statement(_ client: ProxyConnection) -> [UInt8] {
        let port = client.port
        guard let endpoint = client.request.target.serving else { return [] }
        // Without a cluster key, anybody at a node's address could name any client.
        guard client.request.origin.hop == .none || client.request.origin.isNode && port.hopProof.isKeyed else { return [] }
        let (address, visitor) = (client.request.visit?.address ?? client.clientAddress.ip, client.request.visit?.visitor)
        let words = [address?.description, visitor?.subject, visitor?.email, visitor?.domain].map { $0 ?? "" }.joined(separator: " ")
        return Array("x-piko-credential: visitor \(port.authentications.visitors.agentKey(of: endpoint)) \(words) -\r\n".utf8)
    }

    // MARK: The response

    /// The worker that has the client changes its responses.
    static func editResponse(_ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>) {
        // Our own answers have no first byte.
        let isOwn = client.summary.firstByte == nil
        // A route's page behind a guard is as private as a service's.
        if !isOwn || client.request.target.course?.hasAnswered == true { CacheGuard.check(head, bytes, for: client) }
        editFields(client, head, bytes)
        if isOwn { return editOwnAnswer(client, head, bytes) }
        guard let crossOrigin = client.request.visit?.policy.crossOrigin, client.request.origin.needsAdmission else { return }
        crossOrigin.edit(client, response: head, bytes)
    }

    /// A request that an earlier phase than the rules has answered has no visit.
    @inline(never)
    private static func editOwnAnswer(_ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>) {
        guard client.request.origin.needsAdmission else { return }
        if let seconds = client.request.visit?.retrySeconds {
            let others = client.responseEdits.fields.split(separator: 0x0a).filter { !$0.starts(with: "Retry-After:".utf8) }
            client.responseEdits.fields = others.flatMap { Array($0) + [0x0a] } + Array("Retry-After: \(seconds)\r\n".utf8)
        }
        let policy = client.port.authentications.visitors.policy(of: client.request.target.endpoint, client.request.target.tenant)
        policy?.crossOrigin?.edit(client, response: head, bytes)
    }

    /// Applies `response_headers`, and keeps the service from setting our cookies.
    @inline(__always)
    private static func editFields(_ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>) {
        let guardsCookies = head.contains(.setCookie) && client.port.authentications.visitors.login != nil
        guard guardsCookies || client.request.visit?.policy.changesResponses == true, client.request.origin.needsAdmission else { return }
        let policy = client.request.visit?.policy
        let names = policy?.droppedResponseNames ?? []
        if !names.isEmpty { ExchangeRules.drop(client, responseTrailers: TrailerFilter(names: names)) }
        if guardsCookies || !names.isEmpty {
            for field in head.fields {
                let isOurs = guardsCookies && field.known == .setCookie && LoginCookie.isOurs(bytes, field.value)
                if isOurs || FieldEdits.isNamed(field, bytes, anyOf: names) {
                    client.responseEdits.droppedFields.append(field.name.lowerBound)
                }
            }
        }
        if let lines = policy?.addedResponseLines, !lines.isEmpty { client.responseEdits.fields += lines }
        for line in policy?.tenantCookieLines ?? [] where !client.port.cookies.drops(line.span.extracting(droppingLast: 2), for: client) {
            client.responseEdits.fields += line
        }
        if let lines = client.request.visit?.cookieLines, !lines.isEmpty { client.responseEdits.fields += lines }
    }
}

extension ProxyConnection: RefusalPresenter {
    /// An agent's own rules have refused the request. Only the worker that has the client can start a login.
    func presents(_ cause: FailureCause) -> Bool {
        guard request.origin.needsAdmission else { return false }
        let check = RuleCheck(port, request.origin, request.target)
        switch withHeadBytes({ check.outcome(ofAgent: cause, request.visit, head, $0) }) {
        case .answer(let answer)?: answer.send(on: self)
        case .refuse(let error)?: respondError(error)
        default: return false
        }
        return true
    }
}
