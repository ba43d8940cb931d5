// Warns before the tokens of this node's agents expire. Does no I/O.
//
// Most tokens don't say when they were issued. Their life then counts from when the cluster first saw them, which the table remembers.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoDocuments
import PikoFleet
import PikoHelperJobs
import PikoJSON
import PikoTelemetry

/// Follows the workers' updates of the inventory. Enrolled devices renew their tokens, and report no expiry.
final class TokenWatch {
    private struct Use {
        let key: Condition.Key
        let tokenID: String
        let end: UnixTime
        /// Nil if the agent replaces its tokens.
        let warning: UnixTime?
    }

    /// The command that replaces a tenant's listed token.
    var renewal: (_ tokenID: String, _ tenant: String) -> String? = { _, _ in nil }
    private let conditions: ConditionTable
    private let facts: any EndpointDirectory
    /// By worker and tunnel.
    private var uses: [UInt32: [UInt64: Use]] = [:]
    /// Sorting a whole fleet takes too long to do it for each report.
    private var longList: (problems: [Problem], time: UnixTime)?

    /// A person has probably replaced a token that lasts longer, and needs the reminder next time too.
    private static let rotatedLifeMax = Duration.days(29)
    /// Marks a token that came after one with a later end. If that one returns, it replaces nothing.
    private static let besideLater = "beside_later"
    private static let listedMax = 100
    private static let listedOfOneOwnerMax = 10

    init(_ conditions: ConditionTable, facts: any EndpointDirectory) {
        self.conditions = conditions
        self.facts = facts
    }

    func apply(_ updates: [InventoryUpdate], from worker: UInt32, at now: UnixTime) {
        for update in updates {
            switch update {
            case .reset: uses[worker] = nil
            case .closed(let tunnel): uses[worker]?[tunnel] = nil
            case .open(let tunnel, let endpoint, let agent):
                guard agent["enrolled"] != .bool(true), uses[worker]?[tunnel]?.end != agent.time("expires") else { continue }
                let new = use(by: agent, of: endpoint, at: now)
                uses[worker, default: [:]][tunnel] = new
            }
        }
    }

    private func use(by agent: JSONValue, of ownName: String, at now: UnixTime) -> Use? {
        let endpoint = agent["tenant"]?.string.map { "\($0)/\(ownName)" } ?? ownName
        let name = agent.text("name")
        let key = Condition.Key(.token, endpoint, String(name[..<(name.lastIndex(of: "@") ?? name.endIndex)]))
        let end = agent.time("expires")
        guard end > now else {
            // Its new token has no end.
            conditions.update(key, at: now) { $0.seconds = 0 }
            return nil
        }

        let start = UnixTime(seconds: min(agent["issued"]?.integer ?? now.seconds, now.seconds))
        var token = Condition(share: facts.share(of: endpoint), since: start, seconds: UInt64(clamping: end.seconds - start.seconds))
        if let known = conditions[key], known.tokenEnd == end {
            token = known
        } else {
            if let known = conditions[key], known.tokenEnd > end {
                token.cause = Self.besideLater
            } else if let known = conditions[key], known.cause != Self.besideLater, end - start < Self.rotatedLifeMax {
                let wasInTime = now < known.tokenEnd + OutageWatch.grace && !conditions.isOpen(.outage, endpoint)
                token.isOpen = known.isOpen && !wasInTime
            }
            conditions.write(key, token, at: now)
        }
        let lead = Duration.seconds(Int64(ExpiryWarning.problemLead(life: token.seconds)))
        return Use(key: key, tokenID: agent.text("jti"), end: end, warning: token.isOpen ? end - lead : nil)
    }

    /// The first end among the tokens with this subject at these endpoints, on any node.
    func end(of subject: String, at endpoints: [String], after now: UnixTime) -> UnixTime? {
        endpoints.compactMap { conditions[Condition.Key(.token, $0, subject)]?.tokenEnd }.filter { $0 > now }.min()
    }

    /// Removes the tokens that some node warns of at an endpoint. The table has no IDs, so it goes by holder and end.
    func withoutConnected(_ listed: [ListedToken]) -> [ListedToken] {
        if listed.isEmpty { return [] }
        // Such a problem stays open while its agent is away.
        let open = Set(conditions.openKeys(.problem).filter { conditions[$0]?.cause == Problem.Kind.tokenExpiring.rawValue }.map(\.subject))
        let warned = conditions.all(.token).filter { key, token in
            token.isOpen && (open.contains(key.subject) || facts.presence(of: key.subject) == .present)
        }
        let byTenant = Dictionary(grouping: warned) { NameSearch.tenant($0.key.subject) }
        return listed.filter { token in
            guard token.role == .agent, let uses = byTenant[token.tenant] else { return true }
            return !uses.contains { key, use in
                use.tokenEnd == token.expires?.time && key.variant == token.subject ?? NameSearch.ownName(key.subject)
            }
        }
    }

    func problems(at now: UnixTime, user: (_ endpoint: String) -> String?) -> [Problem] {
        if let longList, (Duration.zero ..< .seconds(60)).contains(now - longList.time) { return longList.problems }
        let due = uses.values.flatMap { $0.values.filter { use in use.warning.map { $0 <= now } ?? false } }
        var listed: [String: Set<String>] = [:]
        var problems: [Problem] = []
        for use in due.sorted(by: { ($0.end, $0.key.subject) < ($1.end, $1.key.subject) }) where problems.count < Self.listedMax {
            let endpoint = use.key.subject
            let share = conditions[use.key]?.share ?? facts.share(of: endpoint)
            guard listed[share]?.count ?? 0 < Self.listedOfOneOwnerMax, listed[share, default: []].insert(endpoint).inserted else {
                continue
            }
            let text = "the token of \(use.key.variant) expires at \(DateTime(use.end).text); \(cure(for: use, user: user(endpoint)))"
            let since = UInt64((use.warning ?? now).seconds)
            problems.append(Problem(.tokenExpiring, .warning, of: .endpoint(endpoint), since: since, VisibleText.escaping(text)))
        }
        longList = due.count > 1_000 ? (problems, now) : nil
        return problems
    }

    private func cure(for use: Use, user: String?) -> String {
        if let user { return "run piko users invite \(user), and have \(user) log in again" }
        let tenant = NameSearch.tenant(use.key.subject)
        let command = renewal(use.tokenID, tenant) ?? "piko tenants token \(tenant)"
        return tenant.isEmpty ? "give the agent a new one" : "have \(tenant) give its agent a new one (\(command))"
    }
}
