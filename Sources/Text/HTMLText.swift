// Puts other people's text into a web page.

/// The result is safe in an element, a quoted attribute and a script's string.
public enum HTMLText {
    public static func escape(_ text: String) -> String { String(decoding: escape(bytes: Array(text.utf8)), as: UTF8.self) }

    public static func escape(bytes: [UInt8]) -> [UInt8] {
        bytes.flatMap { "&<>\"'`\\".utf8.contains($0) ? Array("&#\($0);".utf8) : [$0] }
    }
}
