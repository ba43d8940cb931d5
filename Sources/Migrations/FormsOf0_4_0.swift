// Stored forms that version 0.4.0 was the last to write. Pure.

internal import PikoCrypto
public import PikoJSON
internal import PikoText

/// Turns them into today's.
public enum FormsOf0_4_0 {
    /// Which of a base's value and its override was written later.
    public enum Age {
        case older, newer
        /// The override has replaced this very value. The writer has either not seen that, or set the value again.
        case unknown
    }

    /// A file in the state folder, with the gossip address of another node on each line.
    public static let peersFile = "peers"
    private static let peersMax = 8

    public static func addresses(inPeersFile file: [UInt8]) -> [String] {
        file.split(separator: 0x0a).prefix(peersMax).map { String(decoding: $0, as: UTF8.self) }
    }

    /// It wrote a tenant or the shared settings as one record, without the mark of a copy. Overrides up to 0.11.0 list the digests of the
    /// values that they have replaced, so that its writes can be recognised. Later ones never ran beside it.
    public static func age(of written: JSONValue, beside overrides: [JSONValue]) -> Age {
        let lists = overrides.compactMap { $0["replaced"]?.allStrings }
        guard lists.count == overrides.count else { return .older }
        let digest = Hex.encode(SHA256.hash(written.documentBytes).prefix(8))
        return lists.joined().contains(digest) ? .unknown : .newer
    }
}
