// The totals of tenants as metrics, and in the file that keeps them over a restart.

import PikoJSON
import PikoMemory
import PikoTelemetry
import Testing

@Suite struct UsageTextTests {
    private func entry(_ name: String, _ values: [TrafficColumn: UInt64]) -> TrafficEntry {
        TrafficEntry(name: Array(name.utf8), values: TrafficColumn.allCases.map { values[$0] ?? 0 })
    }

    @Test func knowsTenants() {
        #expect(TenantUsage(entry("acme/", [:]))?.tenant == "acme" && TenantUsage(entry("other/", [:]))?.tenant == "other")
        #expect(TenantUsage(entry("", [:])) == nil && TenantUsage.key(Array("a".utf8)) == Array("a/".utf8))
    }

    @Test func comesBackFromItsFile() throws {
        // The last two are counted for endpoints alone.
        let values = Dictionary(uniqueKeysWithValues: TrafficColumn.allCases.dropLast(2).enumerated().map { ($1, UInt64($0 + 1)) })
        let all = [entry("a/", values), entry("b/", [.bytesIn: 7])].compactMap { TenantUsage($0) }
        #expect(TenantUsage.read(file: TenantUsage.file(all)) == all)
        for text in ["{}", "[]", #"{"version":2,"tenants":{}}"#, #"{"version":1}"#] {
            #expect(TenantUsage.read(file: try JSONValue.parse(Array(text.utf8).span)) == nil)
        }
        // A number that can't be is none.
        let odd = try JSONValue.parse(Array(#"{"version":1,"tenants":{"a":{"bytes_in":-5,"later":1}}}"#.utf8).span)
        #expect(TenantUsage.read(file: odd)?[0][.bytesIn] == 0)
    }

    @Test func writesMetrics() {
        var metrics = MetricsWriter()
        let usage = [entry("a/", [.status2xx: 3, .status5xx: 1, .bytesOut: 9, .tunnelMilliseconds: 1_500, .refusedByQuota: 2])].compactMap {
            TenantUsage($0)
        }
        MetricsText.render(usage, into: &metrics)
        let text = String(decoding: [UInt8](copying: metrics.text.span), as: UTF8.self)
        for line in [
            #"piko_tenant_requests_total{tenant="a",class="2xx"} 3"#, #"piko_tenant_requests_total{tenant="a",class="5xx"} 1"#,
            #"piko_tenant_sent_bytes_total{tenant="a"} 9"#, #"piko_tenant_refused_total{tenant="a"} 2"#,
            #"piko_tenant_tunnel_seconds_total{tenant="a"} 1.5"#,
        ] { #expect(text.contains(line + "\n")) }
    }
}
