// Who may use a port of this worker: the keys as the supervisor told them last, and the check of a request's token. A port that is
// configured to have keys lets nobody in while it has none.
//
// A token that was found good is remembered, whole, with what it permits: clients send the same one again and again, and a
// signature costs more than the rest of a request. Keys that change make all of them forgotten.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoWire

/// The tokens of one port, or of one tenant at a port.
final class PortAuthentication {
    let port: TokenPort
    /// Whether the port is for those with tokens only.
    let isEnabled: Bool
    /// Whether a mistake in the configuration has closed it for everybody.
    let isClosed: Bool
    /// Whether there may be newer keys somewhere.
    let isFetched: Bool
    /// Whether CORS preflights need no token.
    private let allowsPreflight: Bool
    private var verifier: TokenVerifier
    /// Set for the two ports that take invites.
    private let users: UserDirectory?
    private var inviteKeys = TokenKeys()
    private var incomingInviteKeys = TokenKeys()
    /// Keys that are being told, and the beginning of a long one.
    private var incoming = TokenKeys()
    private var piece: [UInt8] = []
    /// By the hash of the token.
    private var known: [Int: (token: [UInt8], permission: TokenPermission)] = [:]
    /// Hashes of the tokens that `holder` has found to be none of this port's. They are applications' secrets, so they are not kept whole.
    private var foreign: Set<Int> = []
    private var missingKeyNotice = WarningLimit()
    /// Changes whenever remembered verdicts become outdated.
    private(set) var version = 0

    /// Tokens that are remembered, and the longest of them.
    private static let knownMax = 1_024
    private static let knownBytesMax = 4_096

    /// Whether tunnels end with their token.
    let endsTunnels: Bool
    let demands: TokenTerms

    /// `subjectKey`: the node's, for the subjects of quotas.
    init(
        _ listener: ListenerKind, tenant: String = "", _ config: AuthConfig, subjectKey: [UInt8], hasDomain: Bool = false,
        users: UserDirectory? = nil
    ) {
        self.users = users
        port = TokenPort(listener, tenant: tenant)
        endsTunnels = !config.disablesDisconnectOnExpiry
        isEnabled = config.isEnabled
        isClosed = config.isClosed
        isFetched = config.jwks.httpURL != nil
        allowsPreflight = config.allowsPreflight
        var policy = TokenPolicy()
        if !config.audience.isEmpty { policy.audience = Array(config.audience.utf8) }
        if !config.issuer.isEmpty { policy.issuer = Array(config.issuer.utf8) }
        policy.requiresEndpoints = config.requiresEndpoints
        policy.refusesEmptyEndpoints = hasDomain
        policy.port = listener.rawValue
        policy.tenant = Array(tenant.utf8)
        policy.subjectKey = subjectKey
        verifier = TokenVerifier(keys: TokenKeys(), policy: policy)
        demands = config.isEnabled ? TokenTerms(policy) : TokenTerms()
    }

    /// Whether an agent's tunnel may go on whose token was signed with that key. Without any key, they are still on their way.
    func keepsTunnels(ofKey mark: UInt64) -> Bool {
        !isEnabled || !endsTunnels || verifier.keys.isEmpty || verifier.keys.contains(mark: mark) || isInviteKey(mark)
    }

    func hasKey(_ mark: UInt64) -> Bool { verifier.keys.contains(mark: mark) }

    var current: TokenKeys { verifier.keys }

    var keyMarks: [UInt64] { verifier.keys.marks }

    /// Whether the tokens of this key need a user's record.
    func isInviteKey(_ mark: UInt64) -> Bool { inviteKeys.contains(mark: mark) }

    private var role: InviteKey { port.listener == .upstream ? .agent : .client }

    /// Checks the tokens with these `jti` digests again when they next come; nil: all tokens.
    func forget(_ invites: Set<UInt64>?) {
        known = known.filter { invites?.contains($0.value.permission.identity.digests.id) == false }
        foreign = []
        version += 1
    }

    /// Whether the supervisor is to be told now that a key is missing, which may be published by now.
    func isKeyMissing(at now: Instant) -> Bool { isFetched && missingKeyNotice.isDue(now) }

    /// The supervisor told a key, or a piece of one. It has looked at each before.
    func told(_ kind: TokenKeyKind, _ bytes: [UInt8]) {
        switch kind {
        case .begin:
            (incoming, incomingInviteKeys) = (TokenKeys(), TokenKeys())
            piece = []
            return
        case .piece:
            if piece.count + bytes.count <= KeyDocument.bytesMax { piece += bytes }
            return
        case .secret:
            guard (try? incoming.add(secret: piece + bytes)) != nil, users != nil else { break }
            try? incomingInviteKeys.add(secret: role.secret(from: piece + bytes))
        case .rsa: try? incoming.add(rsaPEM: piece + bytes)
        case .ecdsa: try? incoming.add(ecdsaPEM: piece + bytes)
        case .fileDocument, .fetchedDocument:
            let whole = piece + bytes
            if let document = try? KeyDocument(whole.span, from: kind == .fileDocument ? .file : .network) { incoming.add(document) }
        case .end:
            verifier.keys = incoming
            inviteKeys = exchange(&incomingInviteKeys, with: TokenKeys())
            incoming = TokenKeys()
            known = [:]
            foreign = []
            version += 1
        }
        piece = []
    }

    /// What the request's token permits; nil: the port asks for none, or not for this request. `now`: seconds since 1970.
    func permission(_ head: borrowing Head, _ bytes: Span<UInt8>, now: UInt64) throws(AuthenticationError) -> TokenPermission? {
        guard isEnabled else { return nil }
        var field = KnownHeader.authorization
        if let own = head.firstValue(of: .xPikoAuthorization), !own.isEmpty || head.count(of: .xPikoAuthorization) > 1 {
            field = .xPikoAuthorization
        }
        guard let place = head.firstValue(of: field) else {
            if allowsPreflight, head.isPreflight(bytes) { return nil }
            throw .missingAuthorization
        }
        guard head.count(of: field) == 1 else { throw .invalidAuthorization }
        let value = bytes.extracting(place)
        return try permission(value.extracting(try BearerToken.token(in: value)), now: now)
    }

    func permission(_ token: Span<UInt8>, now: UInt64) throws(AuthenticationError) -> TokenPermission {
        guard token.count <= Self.knownBytesMax else { return try verify(token, now: now) }
        let key = seededHash(token)
        if let (text, permission) = known[key], areEqual(text.span, token) {
            guard permission.hasExpired(at: now) else { return permission }
            known[key] = nil
            throw .expired
        }
        let permission = try verify(token, now: now)
        if known.count >= Self.knownMax { known = [:] }
        known[key] = ([UInt8](copying: token), permission)
        return permission
    }

    /// Whom one of the port's tokens stands for.
    enum Holder {
        case user
        /// Somebody for whom the operator or its identity provider has signed.
        case other
    }

    /// Whose token it is, even if the port would accept it only later. Nil if it is worth nothing here. Nothing is counted or logged.
    func holder(of token: Span<UInt8>, now: UInt64) -> Holder? {
        let hash = seededHash(token)
        if foreign.contains(hash) { return nil }
        do throws(AuthenticationError) {
            let marks = try permission(token, now: now).identity.digests
            return users?.access(of: marks) == nil ? .other : .user
        } catch .suspended, .invalid(.blockedUser), .invalid(.noUser), .invalid(.revoked) {
            return .user
        } catch .expired where InviteKey.isNamed(by: token.extracting(role.half(of: token))) {
            return .user
        } catch .invalid(.notYet) {
            return .other
        } catch {
            if foreign.count >= Self.knownMax { foreign = [] }
            foreign.insert(hash)
            return nil
        }
    }

    /// Only invites have these keys, so a client's needs none of the claims that tell Piko's tokens from an application's.
    private var inviteVerifier: TokenVerifier {
        var policy = verifier.policy
        if role == .client {
            policy.issuer = nil
            policy.audience = nil
            policy.requiresEndpoints = false
        }
        return TokenVerifier(keys: inviteKeys, policy: policy)
    }

    /// Whether a client's token that was good still has the claims that the port demands.
    func isContent(with token: TokenIdentity) -> Bool { token.terms.meets(demands) || isInviteKey(token.digests.key) }

    /// A user's permissions are remembered with the token, so a request costs the same however many users there are.
    private func verify(_ text: Span<UInt8>, now: UInt64) throws(AuthenticationError) -> TokenPermission {
        guard let users else { return try verifier.verify(text, now: now) }
        let token = text.extracting(role.half(of: text))
        let isInvite = !inviteKeys.isEmpty && InviteKey.isNamed(by: token)
        var permission = try (isInvite ? inviteVerifier : verifier).verify(token, now: now)
        try users.complete(&permission, as: role, needsRecord: isInvite, verifier.policy)
        return permission
    }
}

extension PortAuthentication {
    /// Agents retry soon after a 503, so they return when their user is resumed.
    func refusal(_ error: AuthenticationError, _ all: Authentications) -> HTTPError {
        all.refused(error, by: self)
        let status = error != .suspended ? 401 : role == .agent ? 503 : 403
        return HTTPError(status: status, reason: error.text, cause: error.cause, hint: error.hint)
    }

    /// Refuses a request without a token for the endpoint, as HTTP says it; the permission of one that has it. `endpoint` nil: there
    /// is none to ask for, and a token for some is not enough. `target`: for a client, whose invite may reach a tenant.
    func authorise(
        _ head: borrowing Head, _ bytes: Span<UInt8>, endpoint: [UInt8]?, _ all: Authentications,
        at target: @autoclosure () -> TenantTarget? = nil
    ) throws(HTTPError) -> TokenPermission? {
        do throws(AuthenticationError) {
            return try permission(head, bytes, toUse: endpoint, all)
        } catch {
            return try invite(reaching: target(), after: error, head, bytes, all)
        }
    }

    /// Like `authorise`, for a caller that must know what is wrong with the token. That caller passes the error to `refusal`.
    @inline(__always)
    func permission(
        _ head: borrowing Head, _ bytes: Span<UInt8>, toUse endpoint: [UInt8]?, _ all: Authentications
    ) throws(AuthenticationError) -> TokenPermission? {
        guard isEnabled, let permission = try permission(head, bytes, now: SystemClock.unixSeconds) else { return nil }
        let permits = endpoint.map { permission.endpoints.permits($0) } ?? permission.endpoints.isUnlimited
        guard permits else { throw .notPermitted }
        try all.refuseRevoked(permission)
        return permission
    }

    /// Refuses a request without any good token, whose endpoint is not known.
    @discardableResult
    func authenticate(
        _ head: borrowing Head, _ bytes: Span<UInt8>, _ all: Authentications, at target: @autoclosure () -> TenantTarget? = nil
    ) throws(HTTPError) -> TokenPermission? {
        do throws(AuthenticationError) {
            guard let permission = try permission(head, bytes, now: SystemClock.unixSeconds) else { return nil }
            try all.refuseRevoked(permission)
            return permission
        } catch {
            return try invite(reaching: target(), after: error, head, bytes, all)
        }
    }

    /// Asked only after these keys have refused the request, so a tenant's own tokens pay nothing for it.
    @inline(never)
    private func invite(
        reaching target: TenantTarget?, after error: AuthenticationError, _ head: borrowing Head, _ bytes: Span<UInt8>,
        _ all: Authentications
    ) throws(HTTPError) -> TokenPermission {
        guard let target else { throw refusal(error, all) }
        let finding = all.findInvite(head, bytes)
        if case .revoked = finding { throw refusal(.invalid(.revoked), all) }
        guard case .valid(let invite) = finding, !isClosed else { throw refusal(error, all) }
        // An unknown tenant gives the same answer. "Not permitted" would reveal that this one exists.
        guard invite.tenantReach.permits(target.endpoint?.ownBytes, ofTenant: target.tenant.ownerID) else {
            throw refusal(.invalid(.noReach), all)
        }
        return invite
    }
}

extension Authentications {
    /// What the server's own keys say about the token of a request for a tenant.
    fileprivate enum InviteFinding {
        case valid(TokenPermission)
        case revoked
        case other
    }

    fileprivate func findInvite(_ head: borrowing Head, _ bytes: Span<UInt8>) -> InviteFinding {
        guard tenants.hasUsers else { return .other }
        do throws(AuthenticationError) {
            guard let invite = try proxy.permission(head, bytes, now: SystemClock.unixSeconds), invite.isInvite else { return .other }
            try refuseRevoked(invite)
            return .valid(invite)
        } catch {
            return error == .invalid(.revoked) ? .revoked : .other
        }
    }

    /// The request's token, if that is an invite which would open some endpoint now.
    func validInvite(_ head: borrowing Head, _ bytes: Span<UInt8>) -> TokenPermission? {
        if case .valid(let invite) = findInvite(head, bytes) { invite } else { nil }
    }

    /// A revoked invite gets its hint at an unknown tenant too. Otherwise the hint would reveal which tenants exist.
    func tenant(ofClient head: borrowing Head, _ bytes: Span<UInt8>) throws(HTTPError) -> Tenant? {
        do throws(HTTPError) {
            return try tenants.ofClient(head, bytes)
        } catch {
            var refusal = error
            if refusal.status == 401, case .revoked = findInvite(head, bytes) { refusal.hint = AuthenticationError.invalid(.revoked).hint }
            throw refusal
        }
    }
}

/// The tenant that a client asks for. Nil stands for any of its endpoints.
typealias TenantTarget = (tenant: Tenant, endpoint: Endpoint?)
