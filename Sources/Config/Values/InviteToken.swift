// The form of an invite.

/// An agent's token and a client's token in one word. A plain token is an invite without the client's part.
public struct InviteToken: Equatable, Sendable {
    public var agent: String
    public var client: String

    /// No JWT contains it, and no shell expands it inside a word.
    private static let separator: Character = "~"

    public init(agent: String, client: String) { (self.agent, self.client) = (agent, client) }

    /// Nil if the text can't be sent as tokens.
    public init?(text: String) {
        let parts = trimmed(text).split(separator: Self.separator, omittingEmptySubsequences: false).map(String.init)
        guard parts.count <= 2, parts.allSatisfy({ TokenRule.token($0) == nil }) else { return nil }
        self.init(agent: parts[0], client: parts.count == 2 ? parts[1] : "")
    }

    public var text: String { client.isEmpty ? agent : "\(agent)\(Self.separator)\(client)" }
}
