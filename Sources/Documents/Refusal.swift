// Why an operation was refused. Every interface shows the same message.

/// A refusal. Branch on its kind, never on its words.
public struct Refusal: Error, Equatable, Sendable {
    /// The raw value is the HTTP status.
    public enum Kind: UInt16, Sendable {
        case invalid = 400
        case unauthenticated = 401
        case forbidden = 403
        case unknown = 404
        case wrongMethod = 405
        /// Someone else has the name, or the node's state does not permit the change.
        case conflict = 409
        /// If-Match or If-None-Match does not hold.
        case outdated = 412
        case busy = 429
        case failed = 500
        /// Another node has not answered.
        case incomplete = 502
        /// Nothing has been done. Workers and commands repeat the call.
        case tryAgain = 503
    }

    public var kind: Kind
    /// The field at fault, if there is a single one.
    public var field: String?
    /// What happened, and what to do.
    public var message: String

    public init(_ kind: Kind, _ message: String) {
        self.kind = kind
        self.message = message
    }

    /// The message starts with the field.
    public init(_ kind: Kind = .invalid, field: String, _ problem: String) {
        self.init(kind, "\(field): \(problem)")
        self.field = field
    }
}

/// The body of a refusal.
package struct ErrorDocument: Document {
    package var message = ""
    package var field: String?

    package init() {}

    package init(_ refusal: Refusal) {
        message = refusal.message
        field = refusal.field
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("error", &message, "What happened, and what to do.")
        fields.optional("field", &field, "The field or parameter at fault, such as limits.max_streams.")
    }
}
