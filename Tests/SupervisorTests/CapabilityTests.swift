// What nodes and programs of each release say that they can do.

import PikoBase
import PikoJSON
import Testing

@testable import PikoSupervisor

@Suite struct CapabilityTests {
    @Test func releasedMarksKeepTheirPlaces() {
        #expect(Release.markedVersion == BuildInfo.version + "+r12+sessions+unattended+disks+hosting+access+members+records+claims")
    }

    @Test func aNodeSupportsWhatItsReleaseHad() {
        let table: [(version: String, expected: [Capability])] = [
            ("0.2.0", []),
            ("0.3.0+claims", [.claims]),
            ("0.4.0+records+claims", [.claims, .records]),
            ("0.5.0+members+records+claims", [.claims, .records, .members]),
            ("0.6.0+access+members+records+claims", [.claims, .records, .members, .access, .events]),
            ("0.8.0+hosting+access+members+records+claims", Capability.allCases.filter { ![.v9, .v10, .v11, .v12].contains($0.release) }),
            ("0.9.0+disks+hosting+access+members+records+claims", Capability.allCases.filter { ![.v10, .v11, .v12].contains($0.release) }),
            (
                "0.10.0+unattended+disks+hosting+access+members+records+claims",
                Capability.allCases.filter { ![.v11, .v12].contains($0.release) }
            ),
            (Release.markedVersion, Capability.allCases),
            ("", Capability.allCases),
        ]
        for (version, expected) in table {
            #expect(Capability.allCases.filter(MemberRecord(id: "a", version: version).supports) == expected, "\(version)")
        }
    }

    @Test(arguments: ["ok", "clusters", "quotas", "ports", "stored_settings", "records", "guards", "access", "agents", "usage", "udp"])
    func theTrialReportKeepsAReleasedFlag(flag: String) {
        #expect(TrialReport.own.json[flag] == .bool(true))
    }

    @Test(arguments: ["proxy.reconnect_wait", "cluster.ready_timeout"])
    func onlyTheValueAutoNeedsACapability(key: String) {
        #expect(Capability(sharedKey: key, texts: ["auto"]) == .automaticWaits)
        #expect(Capability(sharedKey: key, texts: ["5s"]) == nil)
    }

    @Test func newerSharedKeysNeedACapability() {
        let table: [(key: String, expected: Capability?)] = [
            ("admin.host", .adminHost), ("events.ignore", .eventOptions), ("events.url", .events), ("proxy.ports.2.tenants", .access),
            ("proxy.ports.2.route", nil), ("upstream.tenants", nil),
        ]
        for (key, expected) in table { #expect(Capability(sharedKey: key) == expected, "\(key)") }
    }
}
