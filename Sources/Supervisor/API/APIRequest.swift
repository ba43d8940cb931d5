// A request that has found its route, and checked access to its input. Every error names the field.

import PikoBase
import PikoControl
import PikoCrypto
import PikoJSON
import PikoText

/// The decoded path and query of a call.
struct APITarget: Equatable {
    private(set) var segments: [String] = []
    private(set) var query: [String: String] = [:]

    init(_ text: String) throws(APIError) {
        func decoded(_ part: some StringProtocol) throws(APIError) -> String {
            guard let text = PercentText.decode(String(part)) else { throw APIError(400, "the URL is not percent-encoded UTF-8") }
            return text
        }
        guard text.hasPrefix(APICall.root) else { return }
        let parts = text.dropFirst(APICall.root.count).split(separator: "?", maxSplits: 1, omittingEmptySubsequences: false)
        for segment in parts[0].split(separator: "/", omittingEmptySubsequences: false) { segments.append(try decoded(segment)) }
        for pair in parts.dropFirst().flatMap({ String($0).replacing("+", with: " ").split(separator: "&") }) {
            let name = pair.prefix { $0 != "=" }
            guard query.updateValue(try decoded(pair.dropFirst(name.count + 1)), forKey: try decoded(name)) == nil else {
                throw APIError(field: String(name), "is given twice")
            }
        }
    }
}

/// What a route's handler gets.
struct APIRequest {
    let call: APICall
    let target: APITarget
    /// Who sent it, if that is known.
    let author: String?
    let reply: (APIAnswer) -> Void

    /// The name in the path.
    var name: String { target.segments.dropFirst().first ?? "" }

    /// The body's object. A missing body is an empty object.
    func json() throws(APIError) -> JSONValue {
        let bytes = call.body
        if bytes.isEmpty { return .object([]) }
        let value: JSONValue
        do throws(JSONError) {
            value = try JSONValue.parse(bytes.span, bytesMax: APICall.bodyBytesMax)
        } catch {
            throw APIError(400, "the body is not valid JSON: \(error.reason) at byte \(error.offset)")
        }
        guard case .object = value else { throw APIError(400, "the body must be a JSON object") }
        return value
    }

    /// The body, which may have only these fields.
    func fields(_ known: [String]) throws(APIError) -> APIFields {
        let json = try json()
        if let unknown = json.allMembers.first(where: { !known.contains($0.name) }) {
            throw APIError(field: unknown.name, "is unknown; the fields are \(known.joined(separator: ", "))")
        }
        return APIFields(json: json)
    }

    /// A script whose file is missing sends no body. That must not reset anything.
    func requireBody() throws(APIError) {
        guard call.body.isEmpty else { return }
        throw APIError(400, "the body is empty, and would erase the settings of \(name); send {} if you mean that")
    }

    /// Applies If-Match and If-None-Match to a change. `revision` is nil if the object does not exist.
    func checkConditions(revision: String?) throws(APIError) {
        func names(_ list: String) -> Bool {
            revision != nil && list.split { ", \"".contains($0) }.contains { $0 == "*" || String($0) == revision }
        }
        guard call.method != "GET" else { return }
        if call.ifMatch.map(names) == false { throw APIError(412, field: "If-Match", "\(name) has changed; read it again") }
        if call.ifNoneMatch.map(names) == true { throw APIError(412, field: "If-None-Match", "\(name) already exists") }
    }

    /// The revision of an object with this state. It is the same at all nodes.
    static func revision(of state: JSONValue) -> String { Hex.encode(SHA256.hash(state.documentBytes).prefix(8)) }
}

/// The fields of a body. A missing field is nil.
struct APIFields {
    let json: JSONValue

    private static let year = 365 * 86_400

    func text(_ name: String, bytesMax: Int = 255) throws(APIError) -> String? {
        guard let value = json[name] else { return nil }
        return try Self.text(value, name, bytesMax: bytesMax)
    }

    func list(_ name: String, countMax: Int = 64) throws(APIError) -> [String]? {
        guard let value = json[name] else { return nil }
        if value == .null { return [] }
        guard let items = value.array, items.count <= countMax else {
            throw APIError(field: name, "must be a list of at most \(countMax) strings")
        }
        return try items.map { item throws(APIError) in try Self.text(item, name, bytesMax: 255) }
    }

    func flag(_ name: String) throws(APIError) -> Bool? {
        guard let value = json[name] else { return nil }
        guard case .bool(let flag) = value else { throw APIError(field: name, "must be true or false") }
        return flag
    }

    func number(_ name: String, in range: ClosedRange<Int>) throws(APIError) -> Int? {
        guard let value = json[name] else { return nil }
        guard let number = value.integer.map(Int.init), range.contains(number) else {
            throw APIError(field: name, "must be a whole number from \(range.lowerBound) to \(range.upperBound)")
        }
        return number
    }

    /// `expires_in`, in seconds. Nil means for ever.
    func lifetime() throws(APIError) -> UInt64? {
        let seconds = try number("expires_in", in: 0...100 * Self.year) ?? Self.year
        return seconds == 0 ? nil : UInt64(seconds)
    }

    private static func text(_ value: JSONValue, _ name: String, bytesMax: Int) throws(APIError) -> String {
        guard let text = value.string, text.utf8.count <= bytesMax else {
            throw APIError(field: name, "must be a string of at most \(bytesMax) bytes")
        }
        if text.unicodeScalars.contains(where: { VisibleText.isControl($0.value) }) {
            throw APIError(field: name, "must not contain control characters")
        }
        return text
    }
}
