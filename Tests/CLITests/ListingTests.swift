// Listings at a terminal: what is dropped first, and what is never cut.

import PikoJSON
import PikoText
import Testing

@testable import PikoCLI

@Suite struct ListingTests {
    private static let users = #"[{"name":"ada","state":"online","online":["ada-blog","ada-db","ada-wiki"],"note":"on leave"}]"#

    private func lines(_ listing: Listing, _ json: String, columns: Int) throws -> [String] {
        let answer = try JSONValue.parse(Array(json.utf8).span)
        return listing.text(answer, columns: columns, now: 0).split(separator: "\n").map(String.init)
    }

    @Test(arguments: [
        (48, "ada   online  ada-blog ada-db ada-wiki  on leave"), (47, "ada   online  ada-blog ada-db +1  on leave"),
        (35, "ada   online  ada-blog +2  on leave"), (25, "ada   online  ada-blog +2"), (24, "ada   online"),
    ])
    func listsShrinkBeforeColumnsGo(columns: Int, row: String) throws {
        let shown = try lines(Listing(["name", "state"]), Self.users, columns: columns)
        #expect(shown[1] == row)
        #expect((shown.count > 2) == (columns < 48))
    }

    @Test(arguments: [(256, 256), (257, 4)])
    func aVeryWideCellPadsNoOtherRowOfAFullTable(length: Int, width: Int) throws {
        let note = String(repeating: "x", count: length)
        let answer = try JSONValue.parse(Array(#"[{"note":"\#(note)","name":"ada"},{"note":"-","name":"bob"}]"#.utf8).span)
        let rows = StatusTable.write(answer, keys: "name").split(separator: "\n").map(String.init)
        #expect(rows == [TextLayout.pad("NOTE", to: width) + "  NAME", note + "  ada", TextLayout.pad("-", to: width) + "  bob"])
    }

    @Test func noWidthCutsANameOrARemark() throws {
        for columns in 1...60 {
            let shown = try lines(Listing(["name", "state"], remark: "note"), Self.users, columns: columns)
            let words = Set(shown.flatMap { $0.split(separator: " ") })
            #expect(words.isSuperset(of: ["ada", "online", "on", "leave"]), "\(columns)")
            #expect(shown.allSatisfy { $0.count <= columns || $0.split(separator: " ").count == 1 }, "\(columns)")
        }
    }

    @Test func aCommandStaysOnOneLine() {
        let text = "it expires; run piko tenants token acme --sub a, and send it"
        #expect(TextLayout.wrap(text, columns: 24) == ["it expires; run", "piko tenants token acme --sub a,", "and send it"])
    }

    private static let values: [(key: String, value: JSONValue, text: String)] = [
        ("bytes_in", .integer(999), "999 B"), ("bytes_in", .integer(999_600), "1.0 MB"),
        ("memory_bytes", .integer(1_234_000_000), "1.2 GB"), ("bytes_in", .integer(.max), "9223372036854775807"),
        ("bytes_in", .integer(-1), "-1"), ("cpu_seconds", .number(0.25), "250ms"), ("age_seconds", .number(1e300), "1e+300"),
        ("since", .string("1970-01-01T00:56:00Z"), "4m ago"), ("expires", .string("1970-01-31T01:00:00Z"), "in 30d"),
        ("expiry", .string("0001-01-01T00:00:00Z"), ""), ("since", .string("soon\n"), "soon\\n"),
        ("note", .string("1970-01-01T00:56:00Z"), "1970-01-01T00:56:00Z"),
    ]

    @Test func valuesAreWrittenForPeople() {
        for (key, value, text) in Self.values {
            #expect(ListingField(key).texts(in: .object([JSONMember(key, value)]), now: 3_600).joined() == text)
        }
    }
}
