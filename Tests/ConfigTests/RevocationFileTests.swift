// The list of revoked tokens, as users write and save it.

import Testing

@testable import PikoConfig
@testable import PikoServerSettings

@Suite struct RevocationFileTests {
    private func read(_ text: String) throws(ConfigError) -> [Revocation]? {
        try RevocationFile.read("list") { (_: String, _: Int) throws(ConfigError) in Array(text.utf8) }
    }

    @Test(
        arguments: [
            ("", nil), ("# nobody\n---\n", nil), ("[]\n", []), ("- jti: a\n", [Revocation(.id, "a")]),
            (
                "\u{feff}- jti: 007\r\n- {sub: \"x y\", tenant: acme}\r\n",
                [Revocation(.id, "007"), Revocation(.subject, "x y", tenant: "acme")]
            ),
            ("- tenant: acme\n  sub: yes", [Revocation(.subject, "yes", tenant: "acme")]),
        ] as [(String, [Revocation]?)])
    func reads(_ text: String, _ expected: [Revocation]?) throws { #expect(try read(text) == expected) }

    @Test(arguments: [
        ("jti: a\n", "list:1: is not a list"), ("- a\n", "list:1: names neither"), ("[]\n- a\n", "list:2"),
        ("- jti: a\n- jti: [b]\n", "list:2: jti: has no value"),
        ("- jti: a\n- {jti: a, sub: b}\n", "list:2: names both"), ("- {jti: a, tenant: \"\"}\n", "tenant: has no value"),
        ("- {jti: ~}\n", "jti: has no value"),
    ])
    func refuses(_ text: String, _ message: String) {
        #expect(throws: ConfigError.self) { try read(text) }
        do throws(ConfigError) { _ = try read(text) } catch {
            #expect(error.message.hasPrefix(message) || error.message.contains(message), "\(error.message)")
        }
    }

    @Test func aLongListHasRoom() throws {
        let list = (0..<20_000).map { "- jti: \($0)\n" }.joined()
        #expect(try read(list)?.count == 20_000)
    }
}
