// Endpoints that lost their last agent, and when. Bounded in number and age: the oldest are forgotten first.

import PikoBase

/// Endpoints without an agent.
struct LossList {
    private var lostAt: [ExactName: Instant] = [:]
    /// All losses, the oldest first, from `first` on. Some are out of date.
    private var order: [(endpoint: String, at: Instant)] = []
    private var first = 0

    var endpoints: [ExactName: Instant] { lostAt }

    /// When the endpoint lost its last agent.
    subscript(endpoint: String) -> Instant? { lostAt[endpoint] }

    /// An agent is back.
    mutating func remove(_ endpoint: String) { lostAt[endpoint] = nil }

    /// Adds an endpoint, and returns those that are forgotten: beyond `countMax`, or lost more than `time` ago.
    mutating func add(_ endpoint: String, at now: Instant, countMax: Int, time: Duration) -> [String] {
        lostAt[endpoint] = now
        order.append((endpoint, now))
        var forgotten: [String] = []
        while lostAt.count > countMax || order[first].at + time < now {
            let oldest = order[first]
            if lostAt[oldest.endpoint] == oldest.at {
                lostAt[oldest.endpoint] = nil
                forgotten.append(oldest.endpoint)
            }
            first += 1
        }
        // An endpoint that comes and goes leaves outdated entries behind. They must not push out other endpoints.
        if order.count > 2 * countMax {
            order = lostAt.map { (endpoint: $0.key.text, at: $0.value) }.sorted { $0.at < $1.at }
            first = 0
        }
        return forgotten
    }
}
