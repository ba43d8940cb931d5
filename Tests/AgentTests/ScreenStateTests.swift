// The screen suggests a command only if it can work.

import PikoBase
import PikoConfig
import Testing

@testable import PikoAgent

@Suite struct ScreenStateTests {
    @Test(arguments: [
        ("http://a.test:8001", "http://a.test:8000"), ("https://a.test:8001", "https://a.test:8000"), ("https://a.test", nil),
    ])
    func assumesPort8000ExceptBehindPort443(server: String, clients: String?) throws {
        #expect(ScreenState.assumedClientURL(of: try ServerURL(settingText: server)) == clients)
    }
}
