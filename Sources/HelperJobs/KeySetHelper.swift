// What the supervisor and `piko` agree on about fetching a key set: `piko fetch-key-set URL MILLISECONDS USER` is not for people. It
// becomes the user (`-`: nobody else), fetches, and writes to descriptor 3 one byte, which says what follows: the document, or why
// there is none.

/// The words between the two programs.
public enum KeySetHelper {
    public static let word = "fetch-key-set"
    public static let found = UInt8(ascii: "K")
    public static let failed = UInt8(ascii: "E")
    /// The largest document.
    public static let bytesMax = 262_144
}
