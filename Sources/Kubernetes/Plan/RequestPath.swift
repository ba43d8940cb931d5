// The ways in which a service may read a request's path. A request is routed only if they all lead to the same backend.

/// Readings of a path without its query.
enum RequestPath {
    /// A path at which some service may arrive.
    struct Reading: Equatable {
        var path: [UInt8]
        /// Other services may arrive anywhere below it.
        var isOpen = false
    }

    /// Each reading costs a scan of the rules.
    static let readingsMax = 64

    static let slash = UInt8(ascii: "/")
    private static let dot = UInt8(ascii: ".")
    private static let percent = UInt8(ascii: "%")
    private static let semicolon = UInt8(ascii: ";")
    private static let backslash = UInt8(ascii: "\\")

    /// Whether every service reads the path as it is written. Nearly all paths are, and routing them allocates nothing.
    static func isPlain(_ path: Span<UInt8>) -> Bool {
        var previous: UInt8 = 0
        for index in path.indices {
            let byte = path[index]
            if byte == percent || endsName(byte) || byte == backslash || (previous == slash && (byte == slash || byte == dot)) {
                return false
            }
            previous = byte
        }
        return true
    }

    /// Decodes percent escapes. With `keepingSlashes`, an escaped slash stays a part of its segment.
    static func decoded(_ path: [UInt8], keepingSlashes: Bool) -> [UInt8] {
        var result: [UInt8] = []
        var index = 0
        while index < path.count {
            if path[index] == percent, index + 2 < path.count, let high = digit(path[index + 1]), let low = digit(path[index + 2]),
                !keepingSlashes || high << 4 | low != slash
            {
                result.append(high << 4 | low)
                index += 3
            } else {
                result.append(path[index])
                index += 1
            }
        }
        return result
    }

    /// The most lenient reading: backslashes and escaped slashes separate segments, and parameters, empty segments and "." are dropped.
    /// Nil if a segment is "..", because services disagree about what it removes.
    static func loose(_ path: [UInt8]) -> [UInt8]? {
        let segments = decoded(path, keepingSlashes: false).split(omittingEmptySubsequences: false) { $0 == slash || $0 == backslash }
            .map { Array($0.prefix { !endsName($0) }) }
        if segments.contains([dot, dot]) { return nil }
        let isVoid: ([UInt8]) -> Bool = { $0.isEmpty || $0 == [dot] }
        return segments.filter { !isVoid($0) }.flatMap { [slash] + $0 } + (segments.last.map(isVoid) == true ? [slash] : [])
    }

    /// The readings between the strict and the loose one, for a path without "..". `reach`: the length of the longest rule, beyond
    /// which they match as the loose reading does. Nil if there are too many.
    static func partial(_ path: [UInt8], reach: Int) -> [Reading]? {
        var (readings, walked) = ([Reading](), [UInt8]())
        var isAfterAuthority = false
        func add(_ tail: [UInt8], isOpen: Bool = false) {
            guard walked.count <= reach else { return }
            let reading = Reading(path: walked + tail, isOpen: isOpen)
            if !readings.suffix(4).contains(reading) { readings.append(reading) }
        }
        for segment in path.dropFirst().split(separator: slash, omittingEmptySubsequences: false) {
            let bytes = decoded(Array(segment), keepingSlashes: false)
            let parts = bytes.split(omittingEmptySubsequences: false) { $0 == slash || $0 == backslash }
            if bytes.isEmpty, segment.endIndex == path.endIndex { break }
            for part in parts {
                let name = part.prefix { !endsName($0) }
                let isVoid = name.isEmpty || name == [dot]
                // A service that takes this part literally matches no further. No rule has a semicolon.
                if parts.count > 1 || isVoid || name.count < part.count { add([slash, semicolon]) }
                // URL parsers read "//name/rest" as a host and "/rest", and differ on where the name ends.
                if walked.isEmpty, name.isEmpty {
                    isAfterAuthority = true
                    add([slash])
                }
                if !isVoid {
                    walked += [slash] + name
                    if isAfterAuthority { readings.append(Reading(path: [slash] + name, isOpen: true)) }
                }
                guard name.count < part.count else { continue }
                // A null byte can end the whole path.
                if part.contains(0) { add(isVoid ? [slash] : []) }
                // A service that drops parameters may drop the remaining parts with them, and go on with the next segment.
                if part.endIndex < bytes.endIndex { add([], isOpen: true) }
            }
        }
        return readings.count <= readingsMax ? readings : nil
    }

    /// Some services ignore what follows a parameter or a null byte. The HTTP parser has refused "#" already.
    private static func endsName(_ byte: UInt8) -> Bool { byte == semicolon || byte == 0 }

    private static func digit(_ byte: UInt8) -> UInt8? { Character(UnicodeScalar(byte)).hexDigitValue.map { UInt8($0) } }
}
