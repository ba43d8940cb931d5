// How often a proxy gets credentials that it has rejected.

import PikoBase
import PikoConfig
import Testing

@testable import PikoTunnels

@Suite struct ProxyLoginsTests {
    @Test(arguments: [("http://ada:wrong@proxy:3128", 4), ("socks5://ada:wrong@proxy", 4), ("http://proxy:3128", 360)])
    func attemptsInAnHour(url: String, count: Int) throws {
        let setting = try ProxySetting(settingText: url)
        guard case .through(let proxy) = setting else { throw SettingError("names no proxy") }
        let logins = ProxyLogins()
        var sent = 0
        for step in 0..<360 {
            let now = Instant(nanoseconds: 0) + .seconds(step * 10)
            guard logins.decide(proxy, now: now) == .send else { continue }
            sent += 1
            logins.note(.rejected, from: proxy, now: now)
        }
        #expect(sent == count)
    }
}
