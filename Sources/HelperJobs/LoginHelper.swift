// What the supervisor and `piko` agree on about talking to a login provider. `piko ask-provider MILLISECONDS USER` is not for people. It
// takes its job from the environment, because other users can read a command line, and answers as `KeySetHelper` describes.

import PikoConfig
public import PikoServerSettings
import PikoText

/// One job for that helper.
public struct LoginHelper: Equatable, Sendable {
    public static let word = "ask-provider"
    public static let variable = "PIKO_LOGIN_JOB"
    /// The largest answer. It must fit into one field of a control message.
    public static let bytesMax = 60_000

    public var provider = LoginProvider()
    public var callbackURL = ""
    /// Without a code, the helper only finds the provider's authorization URL.
    public var code = ""
    public var verifier = ""
    public var nonce = ""

    public init(_ provider: LoginProvider, callbackURL: String) {
        self.provider = provider
        self.callbackURL = callbackURL
    }

    public var text: String {
        let own = [provider.issuer, provider.clientID, provider.clientSecret, provider.groupsClaim, provider.trustsEmail.settingText]
        return (own + [callbackURL, code, verifier, nonce]).map { PercentText.encode($0) }.joined(separator: " ")
    }

    public init?(text: String) {
        let words = text.split(separator: " ", omittingEmptySubsequences: false).compactMap { PercentText.decode(String($0)) }
        guard words.count == 9 else { return nil }
        (provider.issuer, provider.clientID, provider.clientSecret, provider.groupsClaim) = (words[0], words[1], words[2], words[3])
        provider.trustsEmail = words[4] == "true"
        (callbackURL, code, verifier, nonce) = (words[5], words[6], words[7], words[8])
    }
}

/// Who has logged in, as the helper reports it.
public struct LoginIdentity: Equatable, Sendable {
    /// Visible ASCII only, so that it fits into a header.
    public var subject = ""
    /// Empty unless the provider vouches for them.
    public var email = ""
    public var domain = ""
    public var groups: [String] = []
    /// The visitor has more groups than the provider or the helper passes on.
    public var lacksGroups = false

    public init() {}

    public var text: String {
        ([subject, email, domain, lacksGroups.settingText] + groups).map { PercentText.encode($0) }.joined(separator: " ")
    }

    public init?(text: String) {
        let words = text.split(separator: " ", omittingEmptySubsequences: false).map { PercentText.decode(String($0)) ?? "" }
        guard words.count >= 4, !words[0].isEmpty, words[..<3].allSatisfy({ $0.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f } }) else {
            return nil
        }
        (subject, email, domain, lacksGroups, groups) = (words[0], words[1], words[2], words[3] == "true", Array(words[4...]))
    }
}
