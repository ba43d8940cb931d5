// The users who may visit an HTTP listener, and the format of the file with their password hashes.

import PikoText

/// One line of a password file: `USER:hmac-sha256:SALT:HASH`, with the hash in hexadecimal.
public struct PasswordHash: Equatable, Sendable {
    public let user: String
    public let salt: String
    public let code: [UInt8]

    private static let scheme: String = "hmac-sha256"

    public init(user: String, salt: String, code: [UInt8]) {
        self.user = user
        self.salt = salt
        self.code = code
    }

    public init?(line: String) {
        let parts: [String] = line.utf8.split(separator: UInt8(ascii: ":")).map { String(decoding: $0, as: UTF8.self) }
        guard parts.count == 4, Self.isUser(parts[0]), parts[1] == Self.scheme, parts[3].utf8.count == 64 else { return nil }
        guard let code = Hex.decode(parts[3].utf8) else { return nil }
        self.init(user: parts[0], salt: parts[2], code: code)
    }

    public var line: String { "\(user):\(Self.scheme):\(salt):" + Hex.encode(code) }

    /// Whether the name can be written to a password file.
    public static func isUser(_ name: String) -> Bool {
        !name.isEmpty && !name.hasPrefix("#") && name.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f && $0 != UInt8(ascii: ":") }
    }
}

/// HTTP basic authentication for a listener's visitors.
public struct BasicAuthConfig: Equatable, Sendable {
    /// "user:password", or empty.
    public var credentials: String = ""
    public var file: String = ""
    /// The contents of `file`.
    public var hashes: [PasswordHash] = []
    /// Whether CORS preflights pass without a password.
    public var allowsPreflight: Bool = false

    /// Holds 10,000 users with names of up to 300 characters.
    fileprivate static let fileBytesMax: Int = 4_194_304

    public init() {}

    public var isEnabled: Bool { !credentials.isEmpty || !file.isEmpty }

    /// An empty flag is usually an unset variable, and starting anyway would expose the service. A file may say "" explicitly.
    static func settings(asFlags: Bool) -> [Setting<ListenerConfig>] {
        let ifEmpty: String? = asFlags ? "is empty; omit the flag if visitors need no password" : nil
        var settings: [Setting<ListenerConfig>] = [
            Setting(
                "basic_auth", \.basicAuth.credentials, placeholder: "USER:PASSWORD", traits: .password,
                check: { $0.isEmpty ? ifEmpty : !$0.hasPrefix(":") && $0.dropLast().contains(":") ? nil : "is not USER:PASSWORD" },
                isSecret: true, isGuard: !asFlags,
                """
                Ask visitors for this user name and password. Programs send USER:PASSWORD as their API key. Other users of this \
                machine can see flags, so prefer basic_auth_file.
                """),
            Setting(
                "basic_auth_file", \.basicAuth.file, placeholder: "FILE", check: { $0.isEmpty ? ifEmpty : nil }, isGuard: !asFlags,
                "Ask visitors for a password, and check it against the hashes in this file. piko agent password writes its lines."),
        ]
        for index in settings.indices { settings[index].refusesNull = true }
        settings.append(
            Setting(
                "allow_preflight", \.basicAuth.allowsPreflight,
                """
                Let CORS preflights (OPTIONS requests with Origin and Access-Control-Request-Method) reach the service without a \
                password. Pages on other origins need this, because browsers send preflights without credentials.
                """))
        return settings
    }

    fileprivate mutating func parse(_ bytes: [UInt8]) throws(ConfigError) {
        hashes = []
        let lines: [ArraySlice<UInt8>] = ConfigFile(name: file, bytes: bytes).normalised.bytes.split(
            separator: 10, omittingEmptySubsequences: false)
        for (index, bytes) in lines.enumerated() {
            let line: String = trimmed(String(decoding: bytes, as: UTF8.self))
            if line.isEmpty || line.hasPrefix("#") { continue }
            guard let hash: PasswordHash = PasswordHash(line: line) else {
                throw ConfigError("\(file):\(index + 1): not a password hash; create each line with piko agent password USER")
            }
            hashes.append(hash)
        }
    }
}

extension AgentConfig {
    /// Reads the files of secrets and passwords. A file without users admits nobody.
    public mutating func readFiles<Failure: Error>(_ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]) throws(ConfigError)
    {
        for index in listeners.indices { try listeners[index].rules.readFiles("listeners.\(index)", read) }
        for index in listeners.indices where !listeners[index].basicAuth.file.isEmpty {
            let bytes: [UInt8]
            do throws(Failure) {
                bytes = try read(listeners[index].basicAuth.file, BasicAuthConfig.fileBytesMax)
            } catch {
                throw ConfigError("listeners.\(index).basic_auth_file: \(error)")
            }
            try listeners[index].basicAuth.parse(bytes)
        }
    }

    public var mistakes: [ToleratedError] { SharedEndpoints.mistakes(listeners) }

    /// A password or rule from an unset variable is never tolerated: `validate` refuses it.
    public mutating func tolerate(_ errors: [ToleratedError]) {
        closeListeners(withEmptyLists: errors.filter(\.isEmptyAllowList))
        listeners = SharedEndpoints.closed(listeners)
        for error in errors where error.isEmptyGuard && !error.isEmptyAllowList {
            let isPassword: Bool = error.key.split(separator: ".").last?.hasPrefix("basic_auth") == true
            if isPassword || ListenerRules.isGuard(error.key) { emptyPasswordMessage = error.message }
        }
    }

    /// Only an HTTP listener can refuse its visitors, so any other is left out.
    private mutating func closeListeners(withEmptyLists errors: [ToleratedError]) {
        guard let first = errors.first else { return }
        for index in listeners.indices.reversed() where errors.contains(where: { $0.concerns("listeners.\(index)") }) {
            if listeners[index].protocol == .http {
                listeners[index].rules.addresses = EmptyAllowLists.nobody
            } else if listeners.count > 1 {
                listeners.remove(at: index)
            } else {
                emptyPasswordMessage = first.message
            }
        }
    }
}
