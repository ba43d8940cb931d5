// Lists of ports and secrets that several nodes have applied at once.

import PikoJSON
import PikoNodeState
import Testing

@testable import PikoOwners

/// Each file contains its own name.
private func field(_ texts: [String: [String]]) throws -> (key: String, value: JSONValue) {
    let bundle = try SettingsBundle(SettingValues(texts)) { path, _ in Array(path.utf8) }
    return try #require(bundle.fields.first)
}

private func expectMerging(_ lists: [[String: [String]]], gives expected: [String: [String]]) throws {
    let (path, value) = try field(expected)
    #expect(StrictestValue.of(try lists.map { try field($0).value }, at: path) == value)
}

struct ConflictingSettingsTests {
    @Test(arguments: ["fleet.key", "fleet.key_file", "login.keys", "login.key_files", "proxy.auth.extra_hmac_secret_key_files"])
    func aRemovedSecretStaysRemoved(key: String) throws {
        try expectMerging([[key: ["kept", "leaked", "new"]], [key: ["kept"]]], gives: [key: ["kept"]])
    }

    @Test func aFleetKeepsAKey() throws {
        try expectMerging([["fleet.key": ["leaked", "added"]], ["fleet.key": ["new"]]], gives: ["fleet.key": ["new"]])
    }

    @Test(arguments: [
        ("access.allow", "10.0.0.0/8", "access.allow", "10.0.0.0/8"), ("access.deny", "10.0.0.0/8", "access.deny", "10.0.0.0/8"),
        ("tls.client_cas", "ca.pem", "access.allow", "0.0.0.0/32"),
    ])
    func aPortKeepsItsGuard(key: String, value: String, resultKey: String, result: String) throws {
        let open = ["proxy.ports.0.bind_addr": [":1000"], "proxy.ports.1.bind_addr": [":2000-2009"]]
        let guarded = ["proxy.ports.0.bind_addr": [":2001"], "proxy.ports.0.\(key)": [value]]
        try expectMerging([open, guarded], gives: open.merging(["proxy.ports.1.\(resultKey)": [result]]) { $1 })
    }
}
