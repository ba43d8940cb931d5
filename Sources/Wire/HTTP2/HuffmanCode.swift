// The Huffman code of HPACK (RFC 7541 appendix B). The code is canonical, so the length of each symbol's code defines it.

internal import PikoMemory

/// Decodes Huffman strings.
struct HuffmanCode {
    static let shared: HuffmanCode = HuffmanCode()

    /// Bits in the code of each byte, then of the end-of-string symbol.
    private static let lengths: [UInt8] = [
        13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28,
        28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10, 13,
        6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6,
        6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22, 23,
        23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22, 21, 20, 22, 22, 23, 23, 21,
        23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23, 26, 26, 20, 19, 22, 23,
        22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20, 24, 20, 21,
        22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26, 30,
    ]

    /// The symbols in the order of their codes.
    private var symbols: [Int] = []
    /// For each length: the first code that is longer, and what to add to a code to find its place in `symbols`.
    private var steps: [(end: Int, shift: Int)] = []

    private init() {
        var code: Int = 0
        for length: UInt8 in 0...30 {
            let found: [Int] = Self.lengths.indices.filter { Self.lengths[$0] == length }
            steps.append((code + found.count, symbols.count - code))
            symbols += found
            code = (code + found.count) << 1
        }
    }

    func decode(_ bytes: Span<UInt8>, into output: inout ByteBuffer) throws(HTTP2Fault) {
        var (bits, count, length): (Int, Int, Int) = (0, 0, 5)
        for index in bytes.indices {
            bits = bits << 8 | Int(bytes[index])
            count += 8
            while length <= count {
                let code: Int = bits >> (count - length)
                guard code < steps[length].end else {
                    length += 1
                    continue
                }
                guard let byte = UInt8(exactly: symbols[code + steps[length].shift]) else {
                    throw HTTP2Fault(.compressionError, "end-of-string symbol in a Huffman string")
                }
                output.append(byte)
                count -= length
                bits &= 1 << count - 1
                length = 5
            }
        }
        guard count < 8, bits == 1 << count - 1 else { throw HTTP2Fault(.compressionError, "wrong padding of a Huffman string") }
    }
}
