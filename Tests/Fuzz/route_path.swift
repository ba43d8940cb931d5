// Fuzz driver of the path matcher. The tests of Wire compile this file too (by a symbolic link) and replay the corpus.
//
// Input: a path without its first slash. If the matcher chooses a route, every way in which services read paths must choose it too.

import PikoWire

enum RoutePathFuzz {
    static let paths = ["", "/a", "/a/b", "/a/b/c", "/b/a", "/c"]

    private static let tree = {
        var tree = RouteTree()
        for (index, path) in paths.enumerated() { tree.add(host: "h", path: path, route: index) }
        return tree
    }()

    /// What a service does with a path before it looks at it.
    private struct Reading: OptionSet {
        let rawValue: Int
        static let splitsEncodedSlashes = Reading(rawValue: 1)
        static let splitsBackslashes = Reading(rawValue: 2)
        static let mergesSlashes = Reading(rawValue: 4)
        static let dropsParameters = Reading(rawValue: 8)
        static let resolvesDots = Reading(rawValue: 16)
        static let resolvesEncodedDots = Reading(rawValue: 32)
        static let dropsParametersBeforeDecoding = Reading(rawValue: 64)
    }

    /// What went wrong with this input; nil when nothing did.
    static func failure(of input: [UInt8]) -> String? {
        let path = [0x2F] + input
        guard case .route(let route, let pathBytes) = tree.match(host: Array("h".utf8).span, path: path.span) else { return nil }
        for bits in 0..<128 where self.route(input, Reading(rawValue: bits)) != route { return "reading \(bits) takes another route" }
        // A URL parser takes what follows "//" for a host. Let that host end at any separator.
        let separators: [UInt8] = [0x2F, 0x5C]
        if decoded(input.dropFirst(pathBytes)).first.map(separators.contains) == true {
            for end in pathBytes..<input.count where separators.contains(input[end]) {
                let shorter = Array(input[..<pathBytes] + input[(end + 1)...])
                for bits in [0, 63, 127] where self.route(shorter, Reading(rawValue: bits)) != route { return "a host hides another route" }
            }
        }
        if decoded(path[..<pathBytes]) != Array(paths[route].utf8) { return "the stripped part is not the route's path" }
        return nil
    }

    private static func route(_ input: [UInt8], _ reading: Reading) -> Int {
        var stack: [[UInt8]] = []
        for segment in input.split(separator: 0x2F, omittingEmptySubsequences: false) {
            let raw = reading.contains(.dropsParametersBeforeDecoding) ? segment.prefix { $0 != 0x3B } : segment
            let whole = decoded(raw)
            let parts = whole.split(omittingEmptySubsequences: false) {
                $0 == 0x2F && reading.contains(.splitsEncodedSlashes) || $0 == 0x5C && reading.contains(.splitsBackslashes)
            }
            for part in parts {
                let name = Array(reading.contains(.dropsParameters) ? part.prefix { $0 != 0x3B } : part)
                let resolves = reading.contains(whole.count == raw.count ? .resolvesDots : .resolvesEncodedDots)
                if resolves, name == [0x2E, 0x2E] {
                    _ = stack.popLast()
                } else if !(resolves && name == [0x2E]), !(name.isEmpty && reading.contains(.mergesSlashes)) {
                    stack.append(name)
                }
            }
        }
        return paths.lastIndex { stack.starts(with: $0.utf8.split(separator: 0x2F).map(Array.init)) } ?? 0
    }

    private static func decoded(_ raw: ArraySlice<UInt8>) -> [UInt8] {
        var (rest, bytes) = (raw, [UInt8]())
        while let byte = rest.popFirst() {
            let digits = rest.prefix(2).compactMap { Character(Unicode.Scalar($0)).hexDigitValue }
            let isEscape = byte == 0x25 && digits.count == 2
            bytes.append(isEscape ? UInt8(digits[0] * 16 + digits[1]) : byte)
            if isEscape { rest = rest.dropFirst(2) }
        }
        return bytes
    }
}

#if FUZZING
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzRoutePath(_ bytes: UnsafePointer<UInt8>, _ count: Int) -> Int32 {
    if let failure = RoutePathFuzz.failure(of: Array(UnsafeBufferPointer(start: bytes, count: min(count, 64)))) { fatalError(failure) }
    return 0
}
#endif
