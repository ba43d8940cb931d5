// The parts of the API that do no I/O: tenants that nodes wrote concurrently, merged lists of devices, and public addresses.

import PikoBase
import PikoControl
import PikoHelperJobs
import PikoJSON
import PikoRecords
import PikoServerSettings
import Testing

@testable import PikoSupervisor

@Suite struct APITests {
    private static func tenant(_ id: String, _ name: String, _ settings: String = "{}") throws -> StoredTenant {
        let json = try #require(JSONValue(document: Array(settings.utf8)))
        let document = try TenantDocument(json, replacing: nil) { "a secret that is long enough for tenant \(id)" }
        return StoredTenant(id: id, name: name, created: 1, settings: document)
    }

    @Test(arguments: [false, true]) func everyNodeKeepsTheSameOfTwoCompetitors(isReversed: Bool) throws {
        let domain = #"{"domains":["a.test"]}"#
        let tenants = try [
            Self.tenant("1", "acme", domain), Self.tenant("2", "acme"), Self.tenant("3", "beta", domain),
            Self.tenant("4", "later", #"{"key_of_a_later_version":1}"#),
        ]
        var map = RecordMap()
        let author = RecordAuthor(node: "a", run: 1)
        for tenant in isReversed ? tenants.reversed() : tenants {
            _ = try map.apply([.set(tenant.key, tenant.json.documentBytes)], as: author)
        }
        var records = TenantRecords(map)
        let config = records.adding(to: ServerConfig())
        #expect(config.upstream.tenants.map(\.ownerID) == ["1"] && records.problems.keys.sorted() == ["2", "3", "4"])
        #expect(try ServerConfig(differing: GenerationSetup(config).differing).upstream.tenants == config.upstream.tenants)
        _ = try map.apply(tenants[0].tombstone + tenants[1].tombstone, as: author)
        records.follow(["1", "2"].map { RecordKey(.tenant, $0) }, in: map)
        #expect(records.adding(to: config).upstream.tenants.map(\.id) == ["beta"])
    }

    @Test func readsTheStoredFormOfATenant() throws {
        let value = #"{"name":"a","created":7,"note":"n","settings":{"auth":{"jwks":{"endpoint":"https://a.test"}},"public":true}}"#
        var map = RecordMap()
        let changes: [RecordChange] = [
            .set(RecordKey(RecordKind("tenant"), "1f"), Array(value.utf8)),
            .restrict(RecordKey(RecordKind("tenant-suspension"), "1f"), [1]),
        ]
        _ = try map.apply(changes, as: RecordAuthor(node: "a", run: 1))
        let tenant = try #require(TenantRecords(map)["1f"])
        #expect(try tenant.config().isSuspended && tenant.json.documentText == value)
    }

    @Test(arguments: [("online", ["moved", "relabelled", "twice"]), ("offline", ["gone"]), ("duplicate", ["clone"])])
    func mergesTheIndexesOfNodes(state: String, keys: [String]) {
        let indexes = [
            "2moved\t\n2gone\t\n3clone\ta\n3twice\ta\n2relabelled\t\n", "3moved\ta\n3clone\tb\n3twice\ta\n1relabelled\ta\n1other\ta\n\t\n",
        ]
        #expect(DeviceList.keys(in: indexes.map { Array($0.utf8) }, state: state).sorted() == keys)
    }

    @Test func aWorkerCannotClaimMoreThanReading() throws {
        var call = APICall(method: "PUT", target: "/api/v1/users/a")
        (call.role, call.body) = (.controlSocket, [0x0A, 0xFF])
        let packet = FeatureRequest.api(request: 7, call).packets[0]
        call.role = .reader
        #expect(FeatureRequest(packet.message, packet.fields) == .api(request: 7, call))
    }

    @Test func knowsPublicAddresses() {
        let inner = "0.0.0.0 10.1.2.3 100.64.0.1 127.0.0.1 169.254.1.1 172.31.0.1 192.168.0.1 255.255.255.255 :: ::1 fd00::1 fe80::1"
        for text in inner.split(separator: " ").map({ String($0) }) + ["::ffff:10.0.0.1", "64:ff9b::a00:1", "2002:a00:1::"] {
            #expect(IPAddress(text: text)?.isPublic == false, "\(text)")
        }
        for text in ["11.0.0.0", "172.32.0.0", "2a00::"] { #expect(IPAddress(text: text)?.isPublic == true) }
    }
}
