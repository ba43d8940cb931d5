// A generated endpoint name stays within what the token permits.

import PikoAuthentication
import Testing

@testable import PikoAgent

@Suite struct GeneratedNameTests {
    private static let long = String(repeating: "p", count: 49) + "-"
    static let rows: [([String], String?)] = [
        (["*"], "oak-abcdefghijkmn"), (["o*"], "oak-abcdefghijkmn"), (["bob-*"], "bob-oak-abcdefghijkmn"),
        (["web", "a.*", "bob-*"], "bob-oak-abcdefghijkmn"), ([long + "*"], long + "abcdefghijkmn"), (["web", "api"], nil),
    ]

    @Test(arguments: rows) func followsTheToken(permitted: [String], expected: String?) {
        let permission = EndpointPermission(names: permitted.map { Array($0.utf8) })
        #expect((try? GeneratedName.name("oak-abcdefghijkmn", within: permission)) == expected)
    }
}
