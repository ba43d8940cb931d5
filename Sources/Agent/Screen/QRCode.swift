// A QR code (ISO/IEC 18004) for a short URL: byte mode, error correction level L, mask 0, versions 1 to 5. Larger codes don't fit a terminal.

/// The modules of a QR code.
struct QRCode {
    /// Data and error correction codewords of each version. These versions have a single block.
    private static let versions: [(data: Int, correction: Int)] = [(19, 7), (34, 10), (55, 15), (80, 20), (108, 26)]
    /// The format information for level L and mask 0.
    private static let format: Int = 0b111_0111_1100_0100
    private static let quietZone: Int = 2

    private let size: Int
    /// Row by row. True is dark, and nil is not yet placed.
    private var modules: [Bool?]

    /// Fails for more than 106 bytes.
    init?(_ text: String) {
        guard let index: Int = Self.versions.firstIndex(where: { $0.data >= text.utf8.count + 2 }) else { return nil }
        size = 21 + 4 * index
        modules = Array(repeating: nil, count: size * size)
        placePatterns()
        let data: [UInt8] = Self.codewords(Array(text.utf8), count: Self.versions[index].data)
        place(data + Self.correction(for: data, count: Self.versions[index].correction))
    }

    /// Two rows of modules for each line. Light modules are drawn, for a dark background.
    var lines: [String] {
        let glyphs: [Character] = ["█", "▄", "▀", " "]
        return stride(from: -Self.quietZone, to: size + Self.quietZone, by: 2).map { (y: Int) in
            String((-Self.quietZone..<size + Self.quietZone).map { (x: Int) in glyphs[bit(x, y) + 2 * bit(x, y + 1)] })
        }
    }

    private func bit(_ x: Int, _ y: Int) -> Int { self[x, y] == true ? 1 : 0 }

    private subscript(x: Int, y: Int) -> Bool? {
        get { min(x, y) >= 0 && max(x, y) < size ? modules[y * size + x] : false }
        set { if min(x, y) >= 0, max(x, y) < size { modules[y * size + x] = newValue } }
    }

    private mutating func placePatterns() {
        for step in 0..<size {
            self[step, 6] = step % 2 == 0
            self[6, step] = step % 2 == 0
        }
        for (x, y) in [(3, 3), (size - 4, 3), (3, size - 4)] { placeRings([true, true, false, true, false], x, y) }
        if size > 21 { placeRings([true, false, true], size - 7, size - 7) }
        let down: [Int] = [0, 1, 2, 3, 4, 5, 7, 8] + Array(size - 7..<size)
        let across: [Int] = Array((size - 8..<size).reversed()) + [7, 5, 4, 3, 2, 1, 0]
        for index in 0..<15 {
            let isDark: Bool = Self.format >> index & 1 == 1
            self[8, down[index]] = isDark
            self[across[index], 8] = isDark
        }
        self[8, size - 8] = true
    }

    private mutating func placeRings(_ rings: [Bool], _ x: Int, _ y: Int) {
        let offsets: Range<Int> = 1 - rings.count..<rings.count
        for dy in offsets { for dx in offsets { self[x + dx, y + dy] = rings[max(abs(dx), abs(dy))] } }
    }

    /// Fills the free modules in a zigzag of column pairs, starting at the bottom right.
    private mutating func place(_ codewords: [UInt8]) {
        var bits: ArraySlice<Bool> = codewords.flatMap { (byte: UInt8) in (0..<8).map { (shift: UInt8) in byte << shift >= 0x80 } }[...]
        for (turn, right) in (Array(stride(from: size - 1, to: 6, by: -2)) + [5, 3, 1]).enumerated() {
            for step in 0..<size {
                let y: Int = turn % 2 == 0 ? size - 1 - step : step
                for x in [right, right - 1] where self[x, y] == nil { self[x, y] = (bits.popFirst() ?? false) != (x + y).isMultiple(of: 2) }
            }
        }
    }

    /// The mode takes four bits, which shifts the length and the text by half a byte.
    private static func codewords(_ text: [UInt8], count: Int) -> [UInt8] {
        let bytes: [UInt8] = [0b0100, UInt8(text.count)] + text + [0]
        let data: [UInt8] = zip(bytes, bytes.dropFirst()).map { (high: UInt8, low: UInt8) in high << 4 | low >> 4 }
        return data + (0..<count - data.count).map { (index: Int) -> UInt8 in index % 2 == 0 ? 0xec : 0x11 }
    }

    /// The Reed-Solomon remainder of the data.
    private static func correction(for data: [UInt8], count: Int) -> [UInt8] {
        var generator: [UInt8] = [1]
        var root: UInt8 = 1
        for _ in 0..<count {
            generator = zip(generator + [0], [0] + generator).map { (high: UInt8, low: UInt8) in high ^ multiply(low, root) }
            root = multiply(root, 2)
        }
        var rest: [UInt8] = data + Array(repeating: 0, count: count)
        for start in data.indices {
            let factor: UInt8 = rest[start]
            for (offset, coefficient) in generator.enumerated() { rest[start + offset] ^= multiply(coefficient, factor) }
        }
        return rest.suffix(count)
    }

    /// Multiplies in GF(256) with the polynomial 0x11D.
    private static func multiply(_ left: UInt8, _ right: UInt8) -> UInt8 {
        var product: UInt8 = 0
        var power: UInt8 = left
        for shift: UInt8 in 0..<8 {
            if right >> shift & 1 == 1 { product ^= power }
            power = power << 1 ^ (power >= 0x80 ? 0x1d : 0)
        }
        return product
    }
}
