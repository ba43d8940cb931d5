// Each basic has one home. Copies drift apart, and two readers that disagree about one text open a way around a guard.

import Foundation
import Testing

@Suite struct BasicsTests {
    private struct Basic {
        let name: String
        var home = "Sources/Text/"
        /// What gives a copy away: in lower case, without spaces and underscores.
        let signs: [String]
    }

    private static let basics = [
        Basic(name: "ASCII", signs: ["|0x20", "|=0x20", "&0xdf", "&~0x20", "+32:", "-32:"]),
        Basic(name: "Hex", signs: ["hexdigitvalue", "\"0123456789abcdef\"", "0x61...0x66", "<16?\"0\"", ">>4,radix:16"]),
        Basic(name: "PercentText", signs: ["\"%0\"", "\"%\"+"]),
        Basic(name: "HTMLText", signs: ["\"&#\\(", "\"&amp;\""]),
        Basic(name: "FNV", signs: ["0xcbf29ce4", "0x100000001b3", "0x811c9dc5", "2166136261", "16777619"]),
        Basic(name: "CivilDate", signs: ["719468", "146097", "\"jan\""]),
        Basic(name: "PathReader", signs: ["funcendsname", "\"%2e", "\"%2f"]),
        Basic(name: "SHA256", home: "Sources/CTLS/authentication.c", signs: ["evpdigest("]),
    ]

    /// The basics of which the file has a copy.
    private static func copies(in text: String, path: String) -> [String] {
        var code: [UInt8] = []
        for byte in text.lowercased().utf8 where byte != 0x20 && byte != 0x5f { code.append(byte) }
        let plain = String(decoding: code, as: UTF8.self)
        return basics.filter { !path.hasPrefix($0.home) && $0.signs.contains { strstr(plain, $0) != nil } }.map(\.name)
    }

    @Test func aCopyIsFound() {
        let text = "let hash = 0xCBF2_9CE4_8422_2325 ^ (byte | 0x20)"
        #expect(Self.copies(in: text, path: "Sources/Wire/A.swift") == ["ASCII", "FNV"])
        #expect(Self.copies(in: text, path: "Sources/Text/A.swift").isEmpty)
    }

    @Test func thereAreNoCopies() {
        for file in Tree.swift.filter({ $0.path.hasPrefix("Sources/") }) + Tree.c.filter({ $0.module == "CTLS" }) {
            let code = file.lines.filter { !$0.utf8.drop { $0 == 0x20 }.starts(with: "//".utf8) }.joined(separator: "\n")
            for name in Self.copies(in: code, path: file.path) { Issue.record("\(file.path): use \(name) instead of a copy") }
        }
    }
}
