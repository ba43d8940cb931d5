// How the fields of a document merge, and which changes of rules lose a guard.

import PikoBase
import PikoConfig
import PikoCrypto
import PikoJSON
import PikoOwners
import PikoRecords
import PikoServerSettings
import PikoText
import Testing

@Suite struct FieldRecordsTests {
    private let kind = RecordKind("field")

    private func value(_ text: String) -> JSONValue { JSONValue(document: Array(#"{"value":\#(text)}"#.utf8))?["value"] ?? .null }

    @Test(arguments: [
        ("public", "true", "null", "false"),
        ("access.allow", #"["10.0.0.0/8"]"#, #"["10.1.0.0/16","192.0.2.1"]"#, #"["10.1.0.0/16"]"#),
        ("access.allow", #"["10.0.0.0/8"]"#, #"["192.0.2.1"]"#, #"["0.0.0.0/32"]"#),
        ("access.allow", #"["10.0.0.0/8"]"#, "[]", #"["10.0.0.0/8"]"#),
        ("proxy_access.deny", #"["10.0.0.1"]"#, #"["10.0.0.2"]"#, #"["10.0.0.1","10.0.0.2"]"#),
        ("auth.extra_hmac_secret_keys", #"["a","b"]"#, #"["b"]"#, #"["b"]"#),
        ("auth.extra_hmac_secret_keys", #"["a"]"#, "null", "null"),
        ("auth.audience", #""a""#, "null", #""a""#),
    ])
    func concurrentWritesLeaveTheStricterValue(path: String, first: String, second: String, expected: String) throws {
        for texts in [[first, second], [second, first]] {
            var merged = RecordMap()
            for (run, text) in texts.enumerated() {
                var map = RecordMap()
                let changes = FieldRecords(kind, id: "1").changes(for: [path: value(text)])
                try map.apply(changes, as: RecordAuthor(node: "a", run: UInt64(run)))
                merged.insert(map.all)
            }
            let document = FieldRecords(kind, id: "1", overrides: merged.all)
            #expect(document.fields[path] ?? .null == value(expected))
            #expect(document.patch(to: document.fields) { _ in false }.isEmpty)
            #expect(Array(document.patch(to: document.fields) { _ in true }.keys) == [path])
        }
    }

    /// An override as releases up to 0.11.0 have stored it.
    private func storedOverride(_ path: String, _ text: String, replacing former: [String]) -> RecordChange {
        let digests = former.map { Hex.encode(SHA256.hash(value($0).documentBytes).prefix(8)) }
        let record = JSONValue(fields: ["value": value(text), "replaced": JSONValue(strings: digests)])
        return .restrict(RecordKey(kind, "1 \(path)"), record.documentBytes)
    }

    @Test(arguments: [(0, 2), (1, 2), (99, 99)])
    func aBaseWithoutItsMarkChangesAFieldButRevivesNoValue(written: Int, expected: Int) throws {
        var map = RecordMap()
        let author = RecordAuthor(node: "a", run: 1)
        try map.apply([storedOverride("secret", "2", replacing: ["0", "1"])], as: author)
        func read() -> FieldRecords { FieldRecords(kind, id: "1", base: ["secret": .count(written)], overrides: map.all) { _ in false } }
        #expect(read().fields["secret"] == .count(expected))

        // Today's override may reach a node before the base that was written with it.
        try map.apply(read().changes(for: ["secret": .count(3)]), as: author)
        #expect(read().fields["secret"] == .count(3))
    }

    @Test(arguments: [
        ("a-*&token=required", "b&token=required", "a-*"),
        ("a-*&token=required", "*&token=required&timeout=1s", ""),
        ("a-*&token=required", "a-1&timeout=1s a-*&token=required", ""),
        ("a-1&timeout=1s a-*&token=required", "a-1&access.allow=::/0 a-*&token=required", "a-1"),
        ("a-*&token=required", "*-x&access.allow=::/0 a-*&token=required", "a-*"),
        ("a-1&timeout=1s a-*&token=required", "a-1&timeout=2s b-*&timeout=1s a-*&token=required", ""),
        ("a&token=required", "*/a&token=required", "a"),
        ("a&access.allow=10.0.0.1", "a&access.allow=10.0.0.1&access.allow=10.0.0.2", "a"),
    ])
    func namesThePatternsThatLoseAGuard(old: String, new: String, lost: String) throws {
        func rules(_ text: String) throws -> [EndpointRule] {
            try text.split(separator: " ").map { try EndpointRule(settingText: "match=\($0)") }
        }
        #expect(try LostGuards.patterns(from: rules(old), to: rules(new)).joined(separator: " ") == lost)
    }

    @Test func aGuardThatABaseWithoutItsMarkSetsAgainOutlastsTheNextCopy() throws {
        var map = RecordMap()
        let author = RecordAuthor(node: "a", run: 1)
        let guarded: FieldRecords.Fields = ["endpoints": value(#"["a"]"#)]
        let opened = [storedOverride("public", "true", replacing: ["null"]), storedOverride("endpoints", "[]", replacing: [#"["a"]"#])]
        try map.apply(opened, as: author)
        let seen = FieldRecords(kind, id: "1", base: guarded, overrides: map.all) { _ in false }
        try map.apply(seen.changes(for: [:]), as: author)
        let document = FieldRecords(kind, id: "1", base: seen.fields, overrides: map.all)
        #expect(document.fields["public"] == .bool(false) && document.conflicts["endpoints"]?.contains(value(#"["a"]"#)) == true)
    }

    @Test func aGuardOfALaterVersionClosesItsEndpoints() {
        let lists = [GuardList([GuardList.entry("match=a-*&later=1")], from: .rule)]
        var reader = GuardList.Reader()
        #expect(GuardList.lines(of: lists).compactMap { reader.read($0) } == [lists])
        #expect(lists[0].entries[0].match == "a-*" && lists[0].entries[0].access == EndpointRule.closed.access)
    }

    @Test func overlappingPortsCostOneRange() {
        #expect(TenantClaims.merged((1_024...3_000).map { $0...65_535 } + [80...80]) == [80...80, 1_024...65_535])
    }
}
