// What becomes of tenants in files at a server with a domain.

import PikoConfig
import PikoDocuments
import PikoJSON
import PikoRecords
import PikoServerSettings
import Testing

@testable import PikoSupervisor

@Suite struct TenantImportTests {
    private static let author = RecordAuthor(node: "a", run: 1)

    private static func file(_ name: String, _ text: String) throws -> TenantConfig {
        let bytes = Array(text.utf8)
        return try TenantFile.decode(try YAML.read(bytes.span), tenant: name, fileName: "", home: HomeFolder())
    }

    private static func imported(_ file: TenantConfig) -> StoredTenant {
        StoredTenant(id: "1f", name: file.id, created: 1, settings: TenantDocument(TenantKeys.settings(of: file)), adoptedFileID: "")
    }

    @Test func theRecordHasEverySettingOfTheFile() throws {
        var file = try Self.file(
            "acme",
            """
            auth: {hmac_secret_key: "007", extra_hmac_secret_keys: [b, c], audience: "no", require_endpoints: true}
            domains: [acme.test]
            routes: [{host: shop.test, endpoint_id: web}]
            endpoints: [{match: "web*", access: {allow: [10.0.0.0/8]}}]
            limits: {max_tunnels: 3}
            claims: {ports: [20000-20009]}
            proxy_access: {deny: [10.1.0.0/16]}
            """)
        let record = Self.imported(file)
        file.ownerID = record.id
        file.created = 1
        file.isAdopted = true
        #expect(try record.config() == file)
        #expect(record.settings.json.items("endpoints").first?.text("match") == "web*")
        #expect(file.hasUnusualKeys)
    }

    @Test func aRecordWinsAndOtherFilesAreSuspended() throws {
        var config = ServerConfig()
        config.server.domain = "piko.test"
        config.upstream.tenants = try ["acme", "beta"].map { try Self.file($0, "{auth: {hmac_secret_key: \($0)}, public: true}") }
        var map = RecordMap()
        _ = try map.apply([Self.imported(config.upstream.tenants[0]).copy], as: Self.author)
        var records = TenantRecords(map)
        let tenants = records.adding(to: config).upstream.tenants
        #expect(tenants.map(\.id) == ["beta", "acme"])
        #expect(tenants.map(\.isSuspended) == [true, false])
        #expect(tenants[1].source == .record)
    }

    @Test(arguments: [(#"{"keys":"0","enrolments":["image"]}"#, true), (#"{"keys":"0","gifts":["a"]}"#, true), (#"{"keys":"0"}"#, false)])
    func theSuccessorOfARemovedFileIsSuspendedIfItWouldInherit(former: String, isSuspended: Bool) throws {
        let record = Self.imported(try Self.file("acme", "{auth: {hmac_secret_key: a}, public: true}"))
        var map = RecordMap()
        _ = try map.apply([record.copy, .set(RecordKey(.formerTenant, "acme"), Array(former.utf8))], as: Self.author)
        #expect(TenantRecords(map)[record.id]?.isSuspended == isSuspended)
        #expect(RemovedFiles(of: "acme", in: map).includes("0"))

        _ = try map.apply(RemovedFiles(of: "acme", in: map).forgetting, as: Self.author)
        #expect(TenantRecords(map)[record.id]?.isSuspended == false)
        #expect(RemovedFiles(of: "acme", in: map).includes("0"))
    }

    @Test(arguments: [false, true]) func aNodeWithFilesIsReadyOnlyIfItIsAlone(hasOtherNode: Bool) {
        let state = ServingState.decide(ServingState.Facts(hasTenantFiles: true, hasOtherNode: hasOtherNode), after: ServingState())
        #expect(state.isReady == !hasOtherNode)
        #expect(state.visitors == .served && state.admitsAgents && !state.isLeaving)
    }
}
