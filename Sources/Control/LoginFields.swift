// The values of the tagged field `login`: a worker's question about a login, and the supervisor's answer. Each starts with a line of
// words. Unknown lines are ignored.

/// A worker names a configured provider, never a URL.
public struct LoginQuestion: Equatable, Sendable {
    public var number: UInt64 = 0
    public var provider: String
    /// Empty: the worker asks for the provider's authorization URL. None of these contains a space.
    public var code: String
    public var verifier: String
    public var nonce: String
    /// The groups that the endpoint's rules name. Nil: the answer must list all of the visitor's.
    public var groups: [String]?

    private static let groupsBytesMax = 32_768

    public init(provider: String, code: String = "", verifier: String = "", nonce: String = "") {
        self.provider = provider
        self.code = code
        self.verifier = verifier
        self.nonce = nonce
    }

    public var text: String {
        let list = groups.map { (["", "groups"] + $0).joined(separator: "\n") } ?? ""
        return "\(number) \(provider) \(code) \(verifier) \(nonce)\(list.utf8.count <= Self.groupsBytesMax ? list : "")"
    }

    public init?(lines: [String]) {
        let text = lines.first ?? ""
        let words = text.split(separator: " ", omittingEmptySubsequences: false).map(String.init)
        guard words.count == 5, text.utf8.count <= 8_192, let number = UInt64(words[0]) else { return nil }
        self.init(provider: words[1], code: words[2], verifier: words[3], nonce: words[4])
        self.number = number
        if lines.dropFirst().first == "groups" { groups = Array(lines.dropFirst(2)) }
    }
}

/// The supervisor's answer.
public struct LoginAnswer: Equatable, Sendable {
    public var number: UInt64
    /// The result of the `LoginJob`; nil if the provider gave none. The supervisor logs why.
    public var value: String?

    public init(number: UInt64, value: String?) {
        self.number = number
        self.value = value
    }

    public var text: String { value.map { "\(number) \($0)" } ?? "\(number)" }

    public init?(_ text: String) {
        let words = text.split(separator: " ", maxSplits: 1).map(String.init)
        guard let number = words.first.flatMap({ UInt64($0) }) else { return nil }
        self.init(number: number, value: words.count == 2 ? words[1] : nil)
    }
}
