// Who had each endpoint first. Age alone would let any old object take a name or a host that is in use, by an edit. Pure.

/// The objects that ask for an endpoint which they already have.
struct Holders {
    private var recorded: [String: ObjectKey] = [:]
    private var remembered: [String: ObjectKey] = [:]
    private let previous: Plan?

    /// `previous` covers the time until a status is written. A status counts more, so that replicas come to agree.
    init(previous: Plan?) { self.previous = previous }

    /// Call it for older objects first. `held`: the endpoints that the object's status names. Users can't write a status.
    mutating func note(_ key: ObjectKey, asks endpoints: [String], held: Set<String>) {
        let served = previous?.outcomes[key]?.endpoints ?? []
        for endpoint in endpoints {
            if held.contains(endpoint), recorded[endpoint] == nil { recorded[endpoint] = key }
            if served.contains(endpoint), remembered[endpoint] == nil { remembered[endpoint] = key }
        }
    }

    subscript(endpoint: String) -> ObjectKey? { recorded[endpoint] ?? remembered[endpoint] }
}
