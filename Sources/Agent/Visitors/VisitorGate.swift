// The password guard: basic authentication (RFC 7617) for people, and USER:PASSWORD as an API key for programs.

internal import PikoConfig
internal import PikoCrypto
internal import PikoMemory
internal import PikoWire

/// A secret that is compared in constant time.
struct Secret {
    let code: [UInt8]
    private let key: MessageAuthentication

    init(_ text: String, salt: String = "piko") {
        key = MessageAuthentication(key: Array(salt.utf8))
        code = key.code(for: text.utf8Span.span)
    }

    init(_ hash: PasswordHash) {
        key = MessageAuthentication(key: Array(hash.salt.utf8))
        code = hash.code
    }

    func matches(_ given: [UInt8]) -> Bool { !given.isEmpty && key.isValid(code.span, for: given.span) }
}

/// The contents of an Authorization header.
struct BasicCredentials {
    static let challenge: StaticString = "WWW-Authenticate: Basic realm=\"piko\", charset=\"UTF-8\"\r\n"

    let user: String
    let password: [UInt8]

    init?(_ header: String) {
        let words: [Substring] = header.split(separator: " ")
        guard words.count == 2, words[0].lowercased() == "basic", let bytes: [UInt8] = [UInt8](base64: String(words[1])),
            let colon: Int = bytes.firstIndex(of: UInt8(ascii: ":"))
        else { return nil }
        user = String(decoding: bytes[..<colon], as: UTF8.self)
        password = Array(bytes[(colon + 1)...])
    }
}

/// Decides which visitors reach a service.
final class VisitorGate {
    private var passwords: [String: Secret] = [:]
    private let allowsPreflight: Bool

    /// Fails if the listener is open to everybody. A user's last line in the file counts.
    init?(_ config: BasicAuthConfig) {
        guard config.isEnabled else { return nil }
        allowsPreflight = config.allowsPreflight
        for hash in config.hashes { passwords[hash.user] = Secret(hash) }
        let parts: [Substring] = config.credentials.split(separator: ":", maxSplits: 1)
        if parts.count == 2 { passwords[String(parts[0])] = Secret(String(parts[1])) }
    }

    func admits(_ head: Head, _ bytes: Span<UInt8>) -> Bool {
        if allowsPreflight, head.isPreflight(bytes) { return true }
        let keyFields: [HeaderField] = Self.keyFields(head, bytes)
        if keyFields.count == 1, isKey([UInt8](copying: bytes.extracting(keyFields[0].value))[...]) { return true }
        guard head.count(of: .authorization) == 1, let value: Range<Int> = head.firstValue(of: .authorization) else { return false }
        let authorization: [UInt8] = [UInt8](copying: bytes.extracting(value))
        guard let given: BasicCredentials = BasicCredentials(String(decoding: authorization, as: UTF8.self)) else {
            return isBearerKey(authorization)
        }
        return passwords[given.user]?.matches(given.password) == true
    }

    /// Keeps API keys from the service. Basic credentials and the application's own tokens pass on.
    func removingKeys(_ head: Head, _ bytes: Span<UInt8>, besides others: FieldEdits?) -> FieldEdits? {
        var found: [HeaderField] = Self.keyFields(head, bytes)
        for field in head.fields where field.known == .authorization && isBearerKey([UInt8](copying: bytes.extracting(field.value))) {
            found.append(field)
        }
        if found.isEmpty { return others }
        var edits: FieldEdits = others ?? FieldEdits()
        edits.dropped = Set(edits.dropped + found.map { $0.name.lowerBound }).sorted()
        return edits
    }

    private static func keyFields(_ head: Head, _ bytes: Span<UInt8>) -> [HeaderField] {
        head.fields.filter { equalsIgnoringCase(bytes, $0.name, "x-piko-password") }
    }

    private func isBearerKey(_ authorization: [UInt8]) -> Bool {
        let scheme: Range<Int> = 0..<min(authorization.count, "bearer ".utf8.count)
        guard equalsIgnoringCase(authorization.span, scheme, "bearer ") else { return false }
        return isKey(authorization[scheme.upperBound...].drop { $0 == UInt8(ascii: " ") })
    }

    private func isKey(_ key: ArraySlice<UInt8>) -> Bool {
        guard let colon: Int = key.firstIndex(of: UInt8(ascii: ":")) else { return false }
        return passwords[String(decoding: key[..<colon], as: UTF8.self)]?.matches(Array(key[(colon + 1)...])) == true
    }
}
