// What a worker tells the supervisor about a visit.

import PikoBase

/// A visitor has used an endpoint from an address, between two times.
public struct VisitReport: Equatable, Sendable {
    /// "user NAME", "login ADDRESS", "token HOLDER" or "refused NAME".
    public let visitor: String
    public let endpoint: String
    public let address: String
    /// In milliseconds since 1970.
    public var first: UInt64
    public var last: UInt64

    public static let userPrefix = "user "
    /// For a user who has asked for an endpoint without reach to it.
    public static let refusedPrefix = "refused "
    private static let visitorBytesMax = 160
    private static let endpointBytesMax = 512
    private static let addressBytesMax = 48

    /// Strangers choose these texts. They are shortened, and lose their control characters.
    public init(visitor: String, endpoint: String, address: String, first: UInt64 = 0, last: UInt64 = 0) {
        self.visitor = Self.plain(visitor, bytesMax: Self.visitorBytesMax)
        self.endpoint = Self.plain(endpoint, bytesMax: Self.endpointBytesMax)
        self.address = Self.plain(address, bytesMax: Self.addressBytesMax)
        self.first = first
        self.last = last
    }

    public init?(line: String) {
        let words = line.parts(between: "\t")
        guard words.count >= 5, let first = UInt64(words[3]), let last = UInt64(words[4]), first <= last else { return nil }
        self.init(visitor: words[0], endpoint: words[1], address: words[2], first: first, last: last)
    }

    public var line: String { "\(visitor)\t\(endpoint)\t\(address)\t\(first)\t\(last)" }

    /// Nil unless the visitor is a user.
    public var user: String? { visitor.hasPrefix(Self.userPrefix) ? String(visitor.dropFirst(Self.userPrefix.count)) : nil }

    private static func plain(_ text: String, bytesMax: Int) -> String {
        let visible = VisibleText.escaping(text)
        return visible.utf8.count <= bytesMax ? visible : String(decoding: visible.utf8.prefix(bytesMax), as: UTF8.self)
    }
}
