// The types that fields have.

import PikoBase
package import PikoHelperJobs
package import PikoJSON
import PikoTelemetry
import PikoText

/// A value with a JSON form and a schema.
package protocol FieldValue {
    init(json: JSONValue, for field: Field) throws(Refusal)
    var json: JSONValue { get }
    static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue
}

extension String: FieldValue {
    package init(json: JSONValue, for field: Field) throws(Refusal) {
        let bytesMax = field.limits?.bytesMax ?? .max
        guard let text = json.string, text.utf8.count <= bytesMax else {
            throw field.refusal("must be a string of at most \(bytesMax) bytes")
        }
        if field.limits != nil, text.unicodeScalars.contains(where: { VisibleText.isControl($0.value) }) {
            throw field.refusal("must not contain control characters")
        }
        self = text
    }

    package var json: JSONValue { .string(self) }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue {
        Schemas.type("string", ["maxLength": field.limits?.bytesMax.json])
    }
}

extension Bool: FieldValue {
    package init(json: JSONValue, for field: Field) throws(Refusal) {
        guard case .bool(let flag) = json else { throw field.refusal("must be true or false") }
        self = flag
    }

    package var json: JSONValue { .bool(self) }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue { Schemas.type("boolean") }
}

extension Double: FieldValue {
    package init(json: JSONValue, for field: Field) throws(Refusal) {
        switch json {
        case .number(let number): self = number
        case .integer(let number): self = Double(number)
        default: throw field.refusal("must be a number")
        }
    }

    package var json: JSONValue { .number(self) }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue { Schemas.type("number") }
}

extension Int: FieldValue {}
extension UInt64: FieldValue {}

extension FieldValue where Self: FixedWidthInteger {
    package init(json: JSONValue, for field: Field) throws(Refusal) {
        let range = field.limits?.range ?? 0...Int.max
        guard let number = json.integer, range.contains(Int(clamping: number)) else {
            throw field.refusal("must be a whole number from \(range.lowerBound) to \(range.upperBound)")
        }
        self.init(clamping: number)
    }

    package var json: JSONValue { .integer(Int64(clamping: self)) }

    /// Without a format, generated clients take 32 bits.
    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue {
        let range = field.limits?.range
        return Schemas.type("integer", ["format": .string("int64"), "minimum": range?.lowerBound.json, "maximum": range?.upperBound.json])
    }
}

/// A time that JSON holds as RFC 3339 text.
package struct DateTime: FieldValue, Comparable, Sendable {
    package let time: UnixTime

    package init(_ time: UnixTime) { self.time = time }

    package init(unixSeconds: UInt64) { time = UnixTime(seconds: Int64(clamping: unixSeconds)) }

    package init(json: JSONValue, for field: Field) throws(Refusal) {
        guard let seconds = json.string.flatMap(InternetTime.seconds) else { throw field.refusal("must be a time as in RFC 3339") }
        time = UnixTime(seconds: seconds)
    }

    package var text: String { Timestamp.text(unixSeconds: UInt64(time.seconds)) }
    package var json: JSONValue { .string(text) }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue {
        Schemas.type("string", ["format": .string("date-time")])
    }

    package static func < (left: Self, right: Self) -> Bool { left.time < right.time }
}

extension Array: FieldValue where Element: FieldValue {
    /// Null is the empty list, as in a merge patch.
    package init(json: JSONValue, for field: Field) throws(Refusal) {
        let itemsMax = field.limits?.itemsMax ?? .max
        guard let items = json == .null ? [] : json.array, items.count <= itemsMax else {
            throw field.refusal("must be a list of at most \(itemsMax) \(Element.self == String.self ? "strings" : "items")")
        }
        self = try items.map { item throws(Refusal) in try Element(json: item, for: field) }
    }

    package var json: JSONValue { .array(map { $0.json }) }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue {
        let list = Schemas.type("array", ["items": Element.schema(for: field, in: &schemas), "maxItems": field.limits?.itemsMax.json])
        // Some generated clients can leave a list out of a request only if it may be null. Otherwise they send [].
        return field.limits != nil && !field.isRequired ? Schemas.nullable(list) : list
    }
}

extension Optional: FieldValue where Wrapped: FieldValue {
    package init(json: JSONValue, for field: Field) throws(Refusal) {
        self = json == .null ? .none : .some(try Wrapped(json: json, for: field))
    }

    package var json: JSONValue { map { $0.json } ?? .null }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue {
        Schemas.nullable(Wrapped.schema(for: field, in: &schemas))
    }
}

/// One of a few words.
package protocol FieldWord: FieldValue, CaseIterable, RawRepresentable where RawValue == String {}

extension FieldWord {
    package static var words: [String] { allCases.map { $0.rawValue } }

    package init(json: JSONValue, for field: Field) throws(Refusal) {
        guard let word = json.string.flatMap({ Self(rawValue: $0) }) else {
            throw field.refusal("must be \(Self.words.dropLast().joined(separator: ", ")) or \(Self.words.last ?? "")")
        }
        self = word
    }

    package var json: JSONValue { .string(rawValue) }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue { Schemas.type("string", ["enum": words.json]) }
}

/// For a part that another module reads.
extension JSONValue: FieldValue {
    package init(json: JSONValue, for field: Field) { self = json }

    package var json: JSONValue { self }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue { .object([]) }
}
