// Decides which listed tokens need a warning before they expire, and words it. Pure.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelperJobs
import PikoTelemetry
import PikoText

enum TokenReminder {
    /// What a token and its successor have in common.
    private struct Purpose: Hashable {
        let role: TokenRequest.Role
        let holder: String
        let endpoints: Set<String>

        /// Two tokens without a holder may be on different machines.
        init?(_ token: ListedToken) {
            guard let holder = token.holder else { return nil }
            self.holder = holder
            role = token.role
            endpoints = Set(token.endpoints ?? [])
        }
    }

    /// Takes all tokens of one tenant. The first to expire comes first.
    static func due(among tokens: [ListedToken]) -> [ListedToken] {
        let usable = tokens.filter { $0.state?.isUsable == true }
        var lastEnds: [Purpose: UnixTime] = [:]
        for token in usable {
            guard let purpose = Purpose(token) else { continue }
            lastEnds[purpose] = max(lastEnds[purpose] ?? .zero, end(of: token))
        }
        let hasSeveralShortLived = usable.count(where: \.isShortLived) > 1
        let due = usable.filter { token in
            guard token.state == .expiring else { return false }
            if token.isShortLived, hasSeveralShortLived { return false }
            return Purpose(token).map { lastEnds[$0] == end(of: token) } ?? true
        }
        return due.sorted(by: endsEarlier)
    }

    static func endsEarlier(_ left: ListedToken, _ right: ListedToken) -> Bool { (end(of: left), left.id) < (end(of: right), right.id) }

    private static func end(of token: ListedToken) -> UnixTime { token.expires?.time ?? UnixTime(seconds: .max) }

    static func problem(of token: ListedToken) -> Problem {
        var text = "\(token.tenant)'s \(token.phrase) expires at \(DateTime(end(of: token)).text); "
        text += "replace it (\(renewal(of: token)))"
        if token.holder == nil { text += ", and then revoke it (piko tenants revoke \(token.tenant) --jti \(token.id))" }
        let since = UInt64(token.warningTime?.seconds ?? 0)
        var problem = Problem(
            .tokenExpiring, .warning, of: .token(tenant: token.tenant, id: token.id), since: since, VisibleText.escaping(text))
        problem.makesEvent = !token.isShortLived
        return problem
    }

    /// The command that makes a token with the same holder, restrictions and life.
    static func renewal(of token: ListedToken) -> String {
        var words = ["piko", "tenants", "token", token.tenant]
        var usualLife = Lifetime().duration
        if let prefix = token.prefix {
            // This command also serves tenants in files.
            words = ["piko", "fleet", "key", "--tenant-id", token.tenant, "--prefix", prefix]
            usualLife = .zero
        }
        if token.role == .client { words.append("--client") }
        if let subject = token.subject { words += ["--sub", subject] }
        for endpoint in token.endpoints ?? [] { words += ["--endpoint", endpoint] }
        if let life = token.life, life != usualLife { words += ["--expires", life.settingText] }
        return words.map(ShellText.word).joined(separator: " ")
    }
}
