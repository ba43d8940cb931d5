// All claims that a node knows, and the decisions about them. Pure: the time comes in as milliseconds since 1970.

public import PikoBase
import PikoText

/// What the configuration lets an endpoint claim.
public protocol ClaimRules {
    /// Why the endpoint may not have the name, or nil. `isNew`: it has no claim of the name yet.
    func objection(to name: ClaimName, of endpoint: String, isNew: Bool) -> ClaimRefusal.Reason?
    /// The ranges in which to look for a free port.
    func ports(of endpoint: String) -> [ClosedRange<UInt16>]
    /// How many claims the endpoint's tenant may have.
    func countMax(of endpoint: String) -> Int
}

/// The claims of a cluster, as one node sees them.
public struct ClaimIndex {
    /// The text of `old` must be withdrawn from gossip, and the text of `new` published.
    public struct Change: Equatable, Sendable {
        public let name: ClaimName
        public let old: Claim?
        public let new: Claim?

        /// The endpoint that has the name now.
        public var owner: ExactName? { new.flatMap { $0.isReleased ? nil : $0.endpoint } }
        /// Whether an endpoint has lost the name.
        public var isLoss: Bool { old.map { !$0.isReleased && $0.endpoint != owner } ?? false }
    }

    private struct Holder: Hashable {
        let tenant: String
        /// Nil for the tenant as a whole.
        let subject: UInt64?

        init(tenant: String, subject: UInt64?) {
            self.tenant = tenant
            self.subject = subject.map { Claim.subject(of: $0, tenant: tenant) }
        }
    }

    /// Includes released claims, which stop older copies from coming back.
    public private(set) var records: [ClaimName: Claim] = [:]
    private var counts: [Holder: Int] = [:]
    private var ports: [ExactName: Set<ClaimName>] = [:]
    private var changes: [Change] = []
    private var heldCount = 0
    private let countMax: Int

    /// A node grants up to `countMax` names. It accepts twice as many from others, because both sides of a partition grant names.
    public init(countMax: Int = 16_384) { self.countMax = countMax }

    /// The claim of a name, unless it was released.
    public subscript(name: ClaimName) -> Claim? { records[name].flatMap { $0.isReleased ? nil : $0 } }

    public func ports(of endpoint: String) -> [ClaimName] { (ports[endpoint] ?? []).sorted() }

    /// Returns what has changed since the last call.
    public mutating func takeChanges() -> [Change] {
        defer { changes = [] }
        return changes
    }

    // MARK: Claims

    /// Decides on all claims of an offer together and changes nothing. Pass the result to `merge` to grant it.
    /// `blocker` is a reason to grant nothing new. It does not affect the claims that the endpoint already has.
    public func decide(
        _ request: TunnelOffer, of endpoint: String, rules: some ClaimRules, blocker: ClaimRefusal.Reason?, now: UInt64
    ) throws(ClaimRefusal) -> [Claim] {
        var names = request.offer.names
        if request.offer.port == .any { names.append(try choosePort(request, endpoint, rules)) }
        let tenant = Claim.tenant(of: endpoint)
        var claims: [Claim] = []
        var added = 0
        for name in names {
            let known = self[name]
            let isNew = known?.endpoint != ExactName(endpoint)
            if let reason = rules.objection(to: name, of: endpoint, isNew: isNew) { throw ClaimRefusal(reason, name) }
            if let known {
                if isNew { throw ClaimRefusal(.taken, name) }
                claims.append(Self.renewed(known, now))
                continue
            }
            added += 1
            let limits: [(isReached: Bool, reason: ClaimRefusal.Reason)] = [
                (name.text.utf8.count + endpoint.utf8.count > Claim.namesBytesMax, .tooLong),
                (counts[Holder(tenant: tenant, subject: request.holder), default: 0] + added > request.countMax, .tokenLimit),
                (counts[Holder(tenant: tenant, subject: nil), default: 0] + added > rules.countMax(of: endpoint), .tenantLimit),
                (heldCount + added > countMax, .full),
            ]
            if let reason = blocker ?? limits.first(where: \.isReached)?.reason { throw ClaimRefusal(reason, name) }
            let round = records[name].map { $0.round &+ 1 } ?? 0
            let claim = Claim(name: name, endpoint: endpoint, holder: request.holder, round: round, granted: now, heldUntil: 0)
            claims.append(Self.renewed(claim, now))
        }
        return claims
    }

    /// The endpoint keeps its port. The search for a free one starts at a hash of the endpoint's name. Two nodes then choose the same
    /// port for one endpoint, and rarely for two.
    private func choosePort(_ request: TunnelOffer, _ endpoint: String, _ rules: some ClaimRules) throws(ClaimRefusal) -> ClaimName {
        func isPermitted(_ port: ClaimName, isNew: Bool) -> Bool {
            guard let number = port.number, port == request.offer.name(ofPort: number) else { return false }
            return request.ports.contains { $0.contains(number) } && rules.objection(to: port, of: endpoint, isNew: isNew) == nil
        }
        let own = ports(of: endpoint).filter { isPermitted($0, isNew: false) }
        if let port = own.min(by: { self[$0]?.granted ?? 0 < self[$1]?.granted ?? 0 }) { return port }
        let all = rules.ports(of: endpoint).flatMap { $0 }
        if all.isEmpty { throw ClaimRefusal(.noFreePort) }
        let hash = FNV.hash32(endpoint.utf8)
        let start = Int(hash % UInt32(all.count))
        let free = (all[start...] + all[..<start]).map(request.offer.name).lazy.filter { self[$0] == nil && isPermitted($0, isNew: true) }
        // A released port may still get its previous owner's clients, so it comes last.
        guard let port = free.first(where: { records[$0] == nil }) ?? free.first else { throw ClaimRefusal(.noFreePort) }
        return port
    }

    // MARK: Records

    /// Takes a record from `decide`, from another node or from disk.
    public mutating func merge(_ claim: Claim, now: UInt64) {
        guard claim.heldUntil > now / 1_000 else { return }
        if records[claim.name] == nil, !claim.isReleased, records.count >= 2 * countMax { forgetOldestReleases() }
        guard let known = records[claim.name] else { return records.count < 2 * countMax ? set(claim.name, claim) : () }
        set(claim.name, known.heldUntil > now / 1_000 ? known.merged(with: claim) : claim)
    }

    /// Takes a backup's claims, whose holds have been extended. One that has expired comes back as a new grant of the first round.
    /// If the cluster has lived on out of reach, every record that it has of the name therefore wins.
    public mutating func restore(_ claims: [Claim], now: UInt64) {
        // An endpoint with several ports prefers its oldest, so the grants keep their order.
        for (position, stored) in claims.sorted(by: { $0.granted < $1.granted }).enumerated() {
            var claim = stored
            if records[claim.name] == nil {
                claim.round = 0
                claim.granted = now + UInt64(position)
            } else if records[claim.name]?.granted != claim.granted {
                continue
            }
            merge(claim, now: now)
        }
    }

    /// Makes room for many claims at once. Only a node that has been away since those releases could bring their names back.
    private mutating func forgetOldestReleases() {
        guard heldCount < records.count else { return }
        let released = records.values.filter(\.isReleased).sorted { ($0.heldUntil, $0.granted) < ($1.heldUntil, $1.granted) }
        for claim in released.prefix(max(1, countMax / 16)) { set(claim.name, nil) }
    }

    /// Extends the hold of a name that an agent uses. Call it at least once a minute.
    public mutating func renew(_ name: ClaimName, now: UInt64) {
        if let claim = self[name] { set(name, Self.renewed(claim, now)) }
    }

    private static func renewed(_ claim: Claim, _ now: UInt64) -> Claim {
        let needed = now / 1_000 + Claim.holdSeconds
        var claim = claim
        if claim.heldUntil < needed + 120 { claim.heldUntil = needed + Claim.renewalSeconds }
        return claim
    }

    /// Frees a name. Returns its claim, or nil if nobody has the name.
    public mutating func release(_ name: ClaimName, now: UInt64) -> Claim? {
        guard let claim = self[name] else { return nil }
        var released = Self.renewed(claim, now)
        released.isReleased = true
        set(name, released)
        return claim
    }

    /// Forgets the records whose hold has ended. Returns whether there were any: a competing record may win now.
    @discardableResult
    public mutating func expire(now: UInt64) -> Bool {
        let ended = records.values.filter { $0.heldUntil <= now / 1_000 }.map(\.name).sorted()
        for name in ended { set(name, nil) }
        return !ended.isEmpty
    }

    private mutating func set(_ name: ClaimName, _ new: Claim?) {
        let old = records[name]
        guard old != new else { return }
        if let old { index(old, -1) }
        if let new { index(new, 1) }
        records[name] = new
        changes.append(Change(name: name, old: old, new: new))
    }

    private mutating func index(_ claim: Claim, _ step: Int) {
        if claim.isReleased { return }
        heldCount += step
        for holder in [Holder(tenant: claim.tenant, subject: claim.holder), Holder(tenant: claim.tenant, subject: nil)] {
            let count = counts[holder, default: 0] + step
            counts[holder] = count > 0 ? count : nil
        }
        guard claim.name.isPort else { return }
        let own = ports[claim.endpoint] ?? []
        let changed = step > 0 ? own.union([claim.name]) : own.subtracting([claim.name])
        ports[claim.endpoint] = changed.isEmpty ? nil : changed
    }
}
