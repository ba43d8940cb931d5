// Whom a request that has passed its guards comes from, for `subject_header` and `max_visitor_rate` (docs/rules.md).

import PikoAuthentication
import PikoBase
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoText
import PikoTransport
import PikoWire

/// What the phases before the rules have found out.
struct Caller {
    /// The Piko token's.
    let identity: TokenIdentity?
    let isInvite: Bool
    /// Set if a user's login has taken the place of that token.
    let user: String?

    /// Keeps equal names of different kinds apart.
    private enum Kind: UInt64 {
        case accessToken = 1
        case login, invite, token, address
    }

    /// Adds the lines of `subject_header`. Nothing of the request reaches them but a checked token's `sub`.
    func addSubjectLines(to visit: Visit) {
        guard let subject = visit.policy.namesAccessToken ? visit.accessToken?.encodedSubject : encodedSubject else { return }
        for start in visit.policy.subjectLineStarts {
            visit.edits.added += start
            visit.edits.added += subject
            visit.edits.added += [0x0d, 0x0a]
        }
    }

    private var encodedSubject: [UInt8]? {
        let subject = Array((user ?? identity?.subject ?? "").utf8)
        if subject.isEmpty { return nil }
        // `TokenIdentity` shortens a long `sub`, and the rest could name somebody else.
        if subject.count > TokenIdentity.textBytesMax - 8, TokenDigest.subject(subject) != identity?.digests.subject { return nil }
        return Array(PercentText.encode(subject: subject).utf8)
    }

    /// Counts the request against `max_visitor_rate`. Returns false if it must be refused.
    func drawRate(_ visit: Visit, at endpoint: Endpoint, _ port: ProxyPort) -> Bool {
        let policy = visit.policy
        guard let rate = policy.visitorRateMax, let (kind, digest) = visitor(of: visit, port) else { return true }
        let secret = policy.rateSecret ?? port.authentications.subject(ofRule: [2] + endpoint.bytes).key
        policy.rateSecret = secret
        let key = Self.scattered(Self.scattered(secret &+ kind.rawValue) ^ digest)
        visit.retrySeconds = port.authentications.visitors.rates?.draw(key, perMinute: rate, now: port.context.loop.now.nanoseconds)
        if visit.retrySeconds == nil { return true }
        port.telemetry.refusedByQuota(.refusedQuotaRequests)
        return false
    }

    /// Nil for a trusted proxy's own requests, as in `max_request_rate_per_ip`.
    private func visitor(of visit: Visit, _ port: ProxyPort) -> (Kind, UInt64)? {
        if let token = visit.accessToken { return (.accessToken, token.claims.holder) }
        if let visitor = visit.visitor { return (.login, visitor.digests[0].subject) }
        if let digest = identity?.digests.subject, digest != 0 { return (isInvite ? .invite : .token, digest) }
        guard let address = visit.address, !port.entrances.isTrusted(address) else { return nil }
        return (.address, port.authentications.subject(of: address).key)
    }

    /// The last step of SplitMix64: every bit of the result depends on every bit of the value.
    private static func scattered(_ value: UInt64) -> UInt64 {
        var bits = (value ^ value >> 30) &* 0xbf58_476d_1ce4_e5b9
        bits = (bits ^ bits >> 27) &* 0x94d0_49bb_1331_11eb
        return bits ^ bits >> 31
    }
}
