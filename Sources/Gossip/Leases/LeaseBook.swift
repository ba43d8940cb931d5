// All leases that a node knows, and the decisions about them. Pure: the time comes in as milliseconds since 1970.

public import PikoBase
import PikoText

/// What the configuration lets an endpoint claim.
public protocol ClaimRules {
    /// Why the endpoint may not have the name, or nil. `isNew`: it has no lease of the name yet.
    func objection(to name: ClaimName, of endpoint: String, isNew: Bool) -> ClaimRefusal.Reason?
    /// The ranges in which to look for a free port.
    func ports(of endpoint: String) -> [ClosedRange<UInt16>]
    /// How many leases the endpoint's tenant may have.
    func countMax(of endpoint: String) -> Int
}

/// The leases of a cluster, as one node sees them.
public struct LeaseBook {
    /// The text of `old` must be withdrawn from gossip, and the text of `new` published.
    public struct Change: Equatable, Sendable {
        public let name: ClaimName
        public let old: Lease?
        public let new: Lease?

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
            self.subject = subject.map { Lease.subject(of: $0, tenant: tenant) }
        }
    }

    /// Includes released leases, which stop older copies from coming back.
    public private(set) var records: [ClaimName: Lease] = [:]
    private var counts: [Holder: Int] = [:]
    private var ports: [ExactName: Set<ClaimName>] = [:]
    private var changes: [Change] = []
    private var heldCount = 0
    private let countMax: Int

    /// A node grants up to `countMax` names. It accepts twice as many from others, because both sides of a partition grant names.
    public init(countMax: Int = 16_384) { self.countMax = countMax }

    /// The lease of a name, unless it was released.
    public subscript(name: ClaimName) -> Lease? { records[name].flatMap { $0.isReleased ? nil : $0 } }

    public func ports(of endpoint: String) -> [ClaimName] { (ports[endpoint] ?? []).sorted() }

    /// Returns what has changed since the last call.
    public mutating func takeChanges() -> [Change] {
        defer { changes = [] }
        return changes
    }

    // MARK: Claims

    /// Decides on all claims of an offer together and changes nothing. Pass the result to `merge` to grant it.
    /// `blocker` is a reason to grant nothing new. It does not affect the leases that the endpoint already has.
    public func decide(
        _ request: TunnelOffer, of endpoint: String, rules: some ClaimRules, blocker: ClaimRefusal.Reason?, now: UInt64
    ) throws(ClaimRefusal) -> [Lease] {
        var names = request.offer.names
        if request.offer.port == .any { names.append(try choosePort(request, endpoint, rules)) }
        let tenant = Lease.tenant(of: endpoint)
        var leases: [Lease] = []
        var added = 0
        for name in names {
            let known = self[name]
            let isNew = known?.endpoint != ExactName(endpoint)
            if let reason = rules.objection(to: name, of: endpoint, isNew: isNew) { throw ClaimRefusal(reason, name) }
            if let known {
                if isNew { throw ClaimRefusal(.taken, name) }
                leases.append(Self.renewed(known, now))
                continue
            }
            added += 1
            let limits: [(isReached: Bool, reason: ClaimRefusal.Reason)] = [
                (name.text.utf8.count + endpoint.utf8.count > Lease.namesBytesMax, .tooLong),
                (counts[Holder(tenant: tenant, subject: request.holder), default: 0] + added > request.countMax, .tokenLimit),
                (counts[Holder(tenant: tenant, subject: nil), default: 0] + added > rules.countMax(of: endpoint), .tenantLimit),
                (heldCount + added > countMax, .full),
            ]
            if let reason = blocker ?? limits.first(where: \.isReached)?.reason { throw ClaimRefusal(reason, name) }
            let round = records[name].map { $0.round &+ 1 } ?? 0
            let lease = Lease(name: name, endpoint: endpoint, holder: request.holder, round: round, granted: now, heldUntil: 0)
            leases.append(Self.renewed(lease, now))
        }
        return leases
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
    public mutating func merge(_ lease: Lease, now: UInt64) {
        guard lease.heldUntil > now / 1_000 else { return }
        if records[lease.name] == nil, !lease.isReleased, records.count >= 2 * countMax { forgetOldestReleases() }
        guard let known = records[lease.name] else { return records.count < 2 * countMax ? set(lease.name, lease) : () }
        set(lease.name, known.heldUntil > now / 1_000 ? known.merged(with: lease) : lease)
    }

    /// Takes a backup's leases, whose holds have been extended. One that has expired comes back as a new grant of the first round.
    /// If the cluster has lived on out of reach, every record that it has of the name therefore wins.
    public mutating func restore(_ leases: [Lease], now: UInt64) {
        // An endpoint with several ports prefers its oldest, so the grants keep their order.
        for (position, stored) in leases.sorted(by: { $0.granted < $1.granted }).enumerated() {
            var lease = stored
            if records[lease.name] == nil {
                lease.round = 0
                lease.granted = now + UInt64(position)
            } else if records[lease.name]?.granted != lease.granted {
                continue
            }
            merge(lease, now: now)
        }
    }

    /// Makes room for many claims at once. Only a node that has been away since those releases could bring their names back.
    private mutating func forgetOldestReleases() {
        guard heldCount < records.count else { return }
        let released = records.values.filter(\.isReleased).sorted { ($0.heldUntil, $0.granted) < ($1.heldUntil, $1.granted) }
        for lease in released.prefix(max(1, countMax / 16)) { set(lease.name, nil) }
    }

    /// Extends the hold of a name that an agent uses. Call it at least once a minute.
    public mutating func renew(_ name: ClaimName, now: UInt64) {
        if let lease = self[name] { set(name, Self.renewed(lease, now)) }
    }

    private static func renewed(_ lease: Lease, _ now: UInt64) -> Lease {
        let needed = now / 1_000 + Lease.holdSeconds
        var lease = lease
        if lease.heldUntil < needed + 120 { lease.heldUntil = needed + Lease.renewalSeconds }
        return lease
    }

    /// Frees a name. Returns its lease, or nil if nobody has the name.
    public mutating func release(_ name: ClaimName, now: UInt64) -> Lease? {
        guard let lease = self[name] else { return nil }
        var released = Self.renewed(lease, now)
        released.isReleased = true
        set(name, released)
        return lease
    }

    /// Forgets the records whose hold has ended. Returns whether there were any: a rival record may win now.
    @discardableResult
    public mutating func expire(now: UInt64) -> Bool {
        let ended = records.values.filter { $0.heldUntil <= now / 1_000 }.map(\.name).sorted()
        for name in ended { set(name, nil) }
        return !ended.isEmpty
    }

    private mutating func set(_ name: ClaimName, _ new: Lease?) {
        let old = records[name]
        guard old != new else { return }
        if let old { index(old, -1) }
        if let new { index(new, 1) }
        records[name] = new
        changes.append(Change(name: name, old: old, new: new))
    }

    private mutating func index(_ lease: Lease, _ step: Int) {
        if lease.isReleased { return }
        heldCount += step
        for holder in [Holder(tenant: lease.tenant, subject: lease.holder), Holder(tenant: lease.tenant, subject: nil)] {
            let count = counts[holder, default: 0] + step
            counts[holder] = count > 0 ? count : nil
        }
        guard lease.name.isPort else { return }
        let own = ports[lease.endpoint] ?? []
        let changed = step > 0 ? own.union([lease.name]) : own.subtracting([lease.name])
        ports[lease.endpoint] = changed.isEmpty ? nil : changed
    }
}
