// The memory of a worker's held requests, in all and for each endpoint. Pure.

/// Sizes are in bytes.
struct HeldBytes {
    private(set) var total = 0
    /// Only endpoints with held requests have an entry.
    private var byEndpoint: [String: Int] = [:]

    mutating func add(_ bytes: Int, for endpoint: String) {
        total += bytes
        byEndpoint[endpoint, default: 0] += bytes
    }

    mutating func remove(_ bytes: Int, for endpoint: String) {
        total -= bytes
        let left = byEndpoint[endpoint, default: 0] - bytes
        byEndpoint[endpoint] = left > 0 ? left : nil
    }

    /// Whether the endpoint is modest by what it buffers and holds. `endpoints`: how many use memory in other ways.
    func isModest(_ endpoint: String, buffering bytes: Int, among endpoints: Int, at level: MemoryLevel) -> Bool {
        level.isModest(bytes + byEndpoint[endpoint, default: 0], among: max(endpoints, byEndpoint.count))
    }
}
