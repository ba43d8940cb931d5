// A digest of settings for debug logs. It shows whether a worker holds what its supervisor checked.

/// Equal settings have equal digests on one node. The node's key keeps a reader of the log from guessing a secret among them.
public struct SettingsDigest {
    private let code: MessageAuthentication

    public init(nodeKey: [UInt8]) { code = MessageAuthentication(key: Array("piko: digest of settings".utf8) + nodeKey) }

    public func text(of pairs: [(String, String)]) -> String {
        let bytes = pairs.flatMap { key, value in Array("\(key) \(value.utf8.count) \(value)".utf8) }
        return String(code.code(for: bytes.span).prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }, radix: 16)
    }
}
