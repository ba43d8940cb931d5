// What a program's output may contain.

import PikoBase
import Testing

@Suite struct VisibleTextTests {
    @Test(arguments: [
        ("a\tb\nc\r\n", "a\tb\nc\r\n"), ("é 日本\u{3000}👩\u{200D}💻 שלום", "é 日本\u{3000}👩\u{200D}💻 שלום"), ("", ""),
        ("\u{1B}[2J", #"\u001b[2J"#), ("a\rb\r", #"a\u000db\u000d"#), ("\0\u{7F}\u{9B}", #"\u0000\u007f\u009b"#),
        ("\u{61C}\u{200F}\u{202E}\u{2066}\u{2028}", #"\u061c\u200f\u202e\u2066\u2028"#),
        ("a\r\nb\r\n", "a\r\nb\r\n"), ("a\r\n\r", "a\r\n\\u000d"), ("\r\r\n", "\\u000d\r\n"), ("~\u{7F}", #"~\u007f"#),
    ])
    func escapesOnlyControlCharacters(text: String, shown: String) {
        #expect(VisibleText.output(Array(text.utf8)) == Array(shown.utf8))
    }

    /// A terminal that is not in UTF-8 mode obeys a bare 0x9B.
    @Test func replacesBytesThatAreNotText() {
        #expect(VisibleText.output([0x9B, 0x41, 0xC0, 0x9B]) == Array("\u{FFFD}A\u{FFFD}\u{FFFD}".utf8))
    }
}
