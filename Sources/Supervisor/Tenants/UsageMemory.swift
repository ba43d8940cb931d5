// The totals of each tenant, in memory shared with the workers. An upgrade hands it over, and `UsageFile` keeps the totals over a restart.

import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry

/// The shared memory with the totals.
final class UsageMemory {
    private let memory: SharedMemory
    private let region: TrafficRegion
    /// Whether the previous program had a file for the totals.
    private(set) var hadFile = false
    /// The totals that have no slot in the shared memory, by tenant.
    private(set) var retired: [String: TenantUsage] = [:]
    var closed = ClosedUsage()

    /// Twice as many tenants as there may be at once.
    private static let tenantsMax = 8_192
    /// Beyond this many slots, removed tenants give theirs up.
    private static let crowdedCount = 5_120

    /// For workers and the next program.
    var descriptor: Int32 { memory.descriptor }

    init() throws(SystemError) {
        memory = try SharedMemory(name: "piko-usage", size: TrafficRegion.byteCount(slots: Self.tenantsMax))
        region = TrafficRegion(formatting: memory.region, at: 0, slots: Self.tenantsMax)
    }

    private init?(adopting descriptor: Int32, _ folder: String) {
        let size = SharedMemory.size(of: descriptor)
        guard let memory = try? SharedMemory(adopting: OwnedDescriptor(descriptor), size: size),
            let region = TrafficRegion(opening: memory.region, at: 0)
        else { return nil }
        self.memory = memory
        self.region = region
        hadFile = !folder.isEmpty
    }

    /// Reuses the previous program's memory, or creates new memory. `folder`: where the previous program kept the totals.
    static func taken(_ descriptor: Int32, _ folder: String) throws(SystemError) -> UsageMemory {
        if let taken = UsageMemory(adopting: descriptor, folder) { return taken }
        return try UsageMemory()
    }

    /// The totals of all tenants, sorted by name.
    var totals: [TenantUsage] {
        if retired.isEmpty { return shared }
        let all = retired.merging(shared.map { ($0.tenant, $0) }) { $0.adding($1) }
        return all.values.sorted { $0.tenant < $1.tenant }
    }

    private var shared: [TenantUsage] { region.read().compactMap { TenantUsage($0) } }

    /// Sets a tenant's totals to zero.
    func reset(_ tenant: String) {
        retired[tenant] = nil
        region.release(TenantUsage.key(Array(tenant.utf8)).span)
    }

    func add(_ usage: [TenantUsage]) {
        let now = SystemClock.now.nanoseconds / 1_000_000_000
        for one in usage {
            let place = region.place(of: TenantUsage.key(Array(one.tenant.utf8)).span, now: now, evictsIdle: false)
            guard region.isOwn(place) else {
                retire(one)
                continue
            }
            for column in TrafficColumn.allCases { region.add(place, column, one[column]) }
        }
    }

    func retire(_ usage: TenantUsage) { retired[usage.tenant] = retired[usage.tenant]?.adding(usage) ?? usage }

    /// Frees slots for new tenants. Only the supervisor does that, because it can keep the totals. Returns whether it was needed.
    func makeRoom(keeping current: @autoclosure () -> [String]) -> Bool {
        let entries = shared
        guard entries.count > Self.crowdedCount else { return false }
        let kept = Set(current())
        for entry in entries where !kept.contains(entry.tenant) {
            retire(entry)
            region.release(TenantUsage.key(Array(entry.tenant.utf8)).span)
        }
        return true
    }
}

extension TenantUsage {
    func adding(_ other: TenantUsage) -> TenantUsage {
        var sum = self
        sum.values = zip(values, other.values).map { $0 &+ $1 }
        return sum
    }
}
