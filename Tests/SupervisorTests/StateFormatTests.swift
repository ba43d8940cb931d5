// State files state their size in a way that the parsers skip.

import PikoGossip
import PikoOwners
import Testing

@testable import PikoFeatureSeam
@testable import PikoServerSettings
@testable import PikoSupervisor

struct StateFormatTests {
    private static let claim = "shop.test acme/web z 0 1800000000000 1800608400 h\n"

    @Test(arguments: [0, 1, 2, 3]) func everyCutIsNoticed(index: Int) {
        let format = [StateFormat.leases, .tenantNames, .revocations, .devices(0)][index]
        let file = format.framing(Array("one line\nanother line\n".utf8))
        #expect(!format.isCut(file) && !format.isCut(format.framing([])) && format.isCut(file.map { _ in 0 }))
        let unnoticed = file.indices.map { Array(file[..<$0]) }.filter { !format.isCut($0) }
        // Version 0.3.0 writes this file when it has no claims.
        #expect(unnoticed == (index == 0 ? [Array("piko-leases 1\n".utf8)] : []))
    }

    @Test func filesWithoutASizeAreWhole() {
        #expect(!StateFormat.leases.isCut(Array("piko-leases 1\n\(Self.claim)".utf8)))
        #expect(!StateFormat.devices(0).isCut(Array("piko devices 1\n".utf8)))
        #expect(!StateFormat.tenantNames.isCut(Array("[\"tenant\",\"a\",\"a.yaml\"]\n".utf8)))
        #expect(!StateFormat.revocations.isCut(Array("[]".utf8)))
        #expect(!StateFormat.revocations.isCut(Array("# size of this list: small\n[]\n".utf8)))
    }

    @Test func theSizeIsNoEntry() throws {
        let read = try #require(ClaimFile.parse(StateFormat.leases.framing(Array(Self.claim.utf8))))
        var index = ClaimIndex()
        for claim in read.claims { index.merge(claim, now: 1_800_000_000_000) }
        #expect(read.damaged == 0 && ClaimFile.body(of: index.records.values) == Array(Self.claim.utf8))
        var (page, owners) = (InventoryPage(), TenantFileLedger())
        let (damaged, isComplete) = (
            page.merge(stored: StateFormat.devices(0).framing([])), owners.merge(record: StateFormat.tenantNames.framing([]))
        )
        #expect(damaged == 0 && page.entries.isEmpty && isComplete && owners == TenantFileLedger())
    }
}
