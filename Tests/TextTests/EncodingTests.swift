// ASCII, hexadecimal, percent-encoding, HTML and FNV, against the standard library and fixed values.

import PikoText
import Testing

@Suite struct EncodingTests {
    private static let allBytes = Array(UInt8.min...UInt8.max)

    @Test func everyByteIsClassified() {
        for byte in Self.allBytes {
            let character = byte < 0x80 ? Character(Unicode.Scalar(byte)) : " "
            #expect(ASCII.isLetter(byte) == character.isLetter)
            #expect(ASCII.isDigit(byte) == character.isNumber)
            #expect(ASCII.lowercased(byte) == (character.isLetter ? character.lowercased().utf8.first : byte))
            #expect(ASCII.uppercased(byte) == (character.isLetter ? character.uppercased().utf8.first : byte))
            #expect(Hex.value(byte).map(Int.init) == character.hexDigitValue)
        }
    }

    @Test(arguments: [("Host", "hOST", true), ("", "", true), ("a", "ab", false), ("[", "{", false), ("\r", "-", false), ("É", "é", false)])
    func onlyLettersHaveACase(_ left: String, _ right: String, _ expected: Bool) {
        let isEqual = ASCII.equalIgnoringCase(left.utf8Span.span, right.utf8Span.span)
        #expect(isEqual == expected)
    }

    @Test func hexadecimal() {
        #expect(Hex.encode([0, 0x0f, 0xa9]) == "000fa9")
        #expect(Hex.decode(Hex.encode(Self.allBytes).uppercased().utf8) == Self.allBytes)
        for text in ["0", "0g", "+1", " 1", "ＡＡ"] { #expect(Hex.decode(text.utf8) == nil, "\(text)") }
        let strict = ["ab", "aB"].map { Hex.decode($0.utf8Span.span, lowercaseOnly: true) }
        #expect(strict == [[0xab], nil])
    }

    @Test func percentEncoding() {
        #expect(PercentText.encode("a-._~ /é\n%", keeping: "/") == "a-._~%20/%C3%A9%0A%25")
        #expect(PercentText.query([("a=", "b&c"), ("d", "+")]) == "a%3D=b%26c&d=%2B")
        #expect(PercentText.decode(bytes: PercentText.encode(bytes: Self.allBytes, keeping: ASCII.isLetter).utf8) == Self.allBytes)
        #expect(PercentText.decode("%c3%A9+%2541") == "é+%41")
        #expect(PercentText.decode("%ff") == nil)
        #expect(PercentText.decodeLeniently("%%41%2f".utf8, keeping: 0x2f) == Array("%A%2f".utf8))
    }

    @Test(arguments: ["%", "a%4", "%4g", "%+1", "%-0", "%u0041"]) func incompleteEscapes(_ text: String) {
        #expect(PercentText.decode(text) == nil)
        #expect(PercentText.decodeLeniently(text.utf8) == Array(text.utf8))
    }

    @Test func textStaysTextInAPage() {
        #expect(HTMLText.escape("<\u{338}é&>\"'`\\") == "&#60;\u{338}é&#38;&#62;&#34;&#39;&#96;&#92;")
    }

    @Test func storedHashesStay() {
        let bytes = Array("foobar".utf8)
        let (long, short) = ([FNV.hash64(bytes), FNV.hash64(bytes.span)], [FNV.hash32(bytes), FNV.hash32(bytes.span)])
        #expect(Set(long) == [0x8594_4171_f739_67e8])
        #expect(Set(short) == [0xbf9c_f968])
    }
}
