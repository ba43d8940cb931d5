// The key that only supervisors hold, and the secrets that admit a call between them.

internal import PikoCrypto
internal import PikoText

/// Keeps holders of the gossip key, such as workers, away from the records.
public struct RecordsKey: Equatable, Sendable {
    /// The file's name in `server.state_dir`.
    public static let fileName = "records.key"
    public static let textBytes = 32...256

    private let secret: [UInt8]

    /// Takes 32 random bytes.
    public init(bytes: [UInt8]) { secret = Array(Hex.encode(bytes).utf8) }

    /// Reads a key file: one word of visible ASCII.
    public init?(text: String) {
        let words = text.utf8.split { $0 <= 0x20 }
        guard words.count == 1, Self.textBytes.contains(words[0].count), words[0].allSatisfy({ $0 < 0x7f }) else { return nil }
        secret = Array(words[0])
    }

    /// The contents of a key file.
    public var text: String { String(decoding: secret, as: UTF8.self) + "\n" }

    /// Tells clusters apart, and reveals nothing of the key.
    public var clusterID: String { Hex.encode(SHA256.hash("piko cluster id\n" + text).prefix(8)) }

    /// The secret of calls between nodes. It depends on both keys, so replacing either one locks a machine out.
    public static func callSecret(_ key: RecordsKey?, gossipKey: [UInt8], cluster: String) -> [UInt8] {
        var writer = RecordWriter()
        for text in ["piko calls 1", cluster, key?.text ?? ""] { writer.text(text) }
        return MessageAuthentication(key: gossipKey).code(for: writer.bytes.span)
    }
}
