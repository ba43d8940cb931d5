// What each tenant has used of a node: as metrics, and as the file that keeps the totals over a restart.

public import PikoJSON
public import PikoMemory

// A slot has no room for more columns, so tenants and endpoints each reuse one that only the other kind counts.
extension TrafficColumn {
    /// Of tenants: requests and connections that found no agent.
    @inlinable public static var noAgent: TrafficColumn { .cutResponses }
    /// Of endpoints: the part of `nanoseconds` that went to long bodies.
    @inlinable public static var transferNanoseconds: TrafficColumn { .tunnelMilliseconds }
}

/// The totals of one tenant.
public struct TenantUsage: Equatable, Sendable {
    public var tenant: String
    /// In the order of `TrafficColumn`.
    public var values: [UInt64]

    public subscript(_ column: TrafficColumn) -> UInt64 { values[column.rawValue] }

    /// Requests with any status.
    public var requests: UInt64 { values[TrafficColumn.otherStatus.rawValue...TrafficColumn.status5xx.rawValue].reduce(0, &+) }

    /// The tenant's entry in the shared memory. The slash keeps a tenant called "other" apart from the entry of that name.
    public static func key(_ tenant: [UInt8]) -> [UInt8] { tenant + [UInt8(ascii: "/")] }

    /// Reads an entry of the shared memory; nil for the one that belongs to no tenant.
    public init?(_ entry: TrafficEntry) {
        guard entry.name.last == UInt8(ascii: "/") else { return nil }
        tenant = String(decoding: entry.name.dropLast(), as: UTF8.self)
        values = entry.values
    }

    // MARK: The file

    private static let names: [(String, TrafficColumn)] = [
        ("requests_other", .otherStatus), ("requests_2xx", .status2xx), ("requests_3xx", .status3xx), ("requests_4xx", .status4xx),
        ("requests_5xx", .status5xx), ("request_nanoseconds", .nanoseconds), ("connections", .connections), ("bytes_in", .bytesIn),
        ("bytes_out", .bytesOut), ("tunnel_milliseconds", .tunnelMilliseconds), ("refused_by_quota", .refusedByQuota),
        ("no_agent", .noAgent),
    ]

    /// All totals as a file holds them.
    public static func file(_ all: [TenantUsage]) -> JSONValue {
        let tenants = all.map { usage in
            JSONMember(
                usage.tenant, .object(names.filter { usage[$0.1] > 0 }.map { JSONMember($0.0, .integer(Int64(clamping: usage[$0.1]))) }))
        }
        return .object([JSONMember("version", .integer(1)), JSONMember("tenants", .object(tenants))])
    }

    /// Reads such a file; nil if it isn't one.
    public static func read(file: JSONValue) -> [TenantUsage]? {
        guard file["version"]?.integer == 1, case .object(let tenants)? = file["tenants"] else { return nil }
        return tenants.map { member in
            var values = [UInt64](repeating: 0, count: TrafficColumn.allCases.count)
            for (name, column) in names { values[column.rawValue] = UInt64(max(0, member.value[name]?.integer ?? 0)) }
            return TenantUsage(tenant: member.name, values: values)
        }
    }

    private init(tenant: String, values: [UInt64]) {
        self.tenant = tenant
        self.values = values
    }
}

extension MetricsText {
    /// Writes the families that are counted by tenant.
    public static func render(_ usage: [TenantUsage], into metrics: inout MetricsWriter) {
        let classes: [(String, TrafficColumn)] = [
            ("2xx", .status2xx), ("3xx", .status3xx), ("4xx", .status4xx), ("5xx", .status5xx), ("other", .otherStatus),
        ]
        metrics.family("piko_tenant_requests_total", .counter, "Requests by tenant and class of status.")
        for one in usage {
            for (name, column) in classes where one[column] > 0 { metrics.value(one[column], [("tenant", one.tenant), ("class", name)]) }
        }
        metrics.family("piko_tenant_connections_total", .counter, "TCP and upgraded connections by tenant.")
        write(usage, .connections, into: &metrics)
        metrics.family("piko_tenant_received_bytes_total", .counter, "Bytes of bodies and connections from clients, by tenant.")
        write(usage, .bytesIn, into: &metrics)
        metrics.family("piko_tenant_sent_bytes_total", .counter, "Bytes of bodies and connections to clients, by tenant.")
        write(usage, .bytesOut, into: &metrics)
        metrics.family("piko_tenant_refused_total", .counter, "Requests refused because of a quota, by tenant.")
        write(usage, .refusedByQuota, into: &metrics)
        metrics.family("piko_tenant_tunnel_seconds_total", .counter, "Time that tunnels were connected, added up by tenant.")
        for one in usage where one[.tunnelMilliseconds] > 0 {
            metrics.seconds(one[.tunnelMilliseconds].multipliedReportingOverflow(by: 1_000_000).partialValue, [("tenant", one.tenant)])
        }
    }

    private static func write(_ usage: [TenantUsage], _ column: TrafficColumn, into metrics: inout MetricsWriter) {
        for one in usage where one[column] > 0 { metrics.value(one[column], [("tenant", one.tenant)]) }
    }
}
