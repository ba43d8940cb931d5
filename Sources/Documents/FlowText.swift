// A value on one line, in YAML's flow style, for the lines of a diff. Pure.

package import PikoJSON
import PikoText

extension JSONValue {
    /// Such as `{host: shop.example.com, fallback: [west]}`.
    package var flowText: String {
        switch self {
        case .object(let members): "{\(members.map { "\(Self.string($0.name).flowText): \($0.value.flowText)" }.joined(separator: ", "))}"
        case .array(let items): "[\(items.map(\.flowText).joined(separator: ", "))]"
        case .string(let text) where !text.isEmpty && text.utf8.allSatisfy({ ASCII.isAlphanumeric($0, or: "-._/*@") }): text
        default: documentText
        }
    }
}
