// Whether a cookie's domain reaches beyond its tenant. With such a cookie, one tenant could plant a session in another's site.

import PikoWire

/// The domains of all tenants, with their parents.
struct SharedDomains {
    /// For each domain, how many tenants' domains it covers.
    private var covered: [[UInt8]: Int] = [:]

    mutating func add(_ domain: [UInt8]) { count(domain, 1) }

    mutating func remove(_ domain: [UInt8]) { count(domain, -1) }

    private mutating func count(_ domain: [UInt8], _ step: Int) {
        for start in domain.indices where start == 0 || domain[start - 1] == UInt8(ascii: ".") {
            let parent = Array(domain[start...])
            let total = covered[parent, default: 0] + step
            covered[parent] = total > 0 ? total : nil
        }
    }

    /// Whether a browser at `host` would send a cookie of that domain to other tenants. `own`: the tenant's domains.
    /// `infersTenant`: any other host may be another tenant's.
    func isShared(_ domain: [UInt8], host: [UInt8], own: [[UInt8]], infersTenant: Bool) -> Bool {
        guard CookieDomain.isPlain(domain) else { return true }
        // Browsers reject a domain that doesn't cover the host.
        guard CookieDomain.covers(domain, host) else { return false }
        if covered[domain, default: 0] > own.count(where: { CookieDomain.covers(domain, $0) }) { return true }
        if domain == host || own.contains(where: { CookieDomain.covers($0, domain) }) { return false }
        return infersTenant || !own.contains { CookieDomain.covers($0, host) }
    }
}
