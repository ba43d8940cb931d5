// Which values over several lines count as a forgotten dash.

import PikoConfig
import Testing

@Suite struct MissingDashTests {
    private func keys(_ text: String) throws -> [String] {
        MissingDash.mistakes(in: try YAML.read(Array(text.utf8).span), fileName: "a.yaml").map(\.key)
    }

    @Test(arguments: [
        ("fleet:\n  key:\n    - OLD\n      NEW\n", "fleet.key"),
        ("fleet:\n  key:\n  - FIRST\n  - OLD  \n\n    NEW\n", "fleet.key"),
        ("fleet:\r\n  key:\r\n  - OLD\r\n    NEW\r\n", "fleet.key"),
        ("login:\n  keys:\n  - &old OLD\n    NEW\n", "login.keys"),
        ("cluster:\n  gossip:\n    secret_keys:\n    - OLD\n      NEW\n", "cluster.gossip.secret_keys"),
        ("auth:\n  extra_hmac_secret_keys:\n  - OLD\n    NEW\n", "auth.extra_hmac_secret_keys"),
        ("endpoints:\n- match: a\n- login:\n    groups:\n    - staff\n      domain admins\n", "endpoints.1.login.groups"),
    ])
    func isFound(text: String, key: String) throws {
        #expect(try keys(text) == [key])
    }

    @Test(arguments: [
        "keys:\n- OLD\n- NEW\n",
        "keys:\n- one long passphrase\n  that PyYAML has folded\n",
        "keys:\n- 'OLD\n  NEW'\n",
        "keys:\n- >-\n  OLD\n  NEW\n",
        "groups:\n- staff admins\n",
        "groups:\n- CN=Field Engineers,OU=Northern\n  Europe\n",
        "set:\n  Content-Security-Policy: default-src\n    'self'\n",
    ])
    func isAllowed(text: String) throws {
        #expect(try keys(text).isEmpty)
    }
}
