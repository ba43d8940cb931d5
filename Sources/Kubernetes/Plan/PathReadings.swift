// The ways in which a service may read a request's path. A request is routed only if they all lead to the same backend.

import PikoText

/// Readings of a path without its query.
enum PathReadings {
    /// A path at which some service may arrive.
    struct Reading: Equatable {
        var path: [UInt8]
        /// Other services may arrive anywhere below it.
        var isOpen = false
    }

    /// Each reading costs a scan of the rules.
    static let readingsMax = 64

    private static let slash = RequestPath.slash

    /// Decodes percent escapes, but an escaped slash stays a part of its segment.
    static func strict(_ path: [UInt8]) -> [UInt8] { PercentText.decodeLeniently(path, keeping: slash) }

    /// The other readings. The last is the most lenient one. `reach`: the length of the longest rule, beyond which they all match alike.
    /// Nil if there are too many, or if a segment is "..", because services disagree about what it removes.
    static func lenient(_ path: [UInt8], reach: Int, keepsHashes: Bool) -> [Reading]? {
        var (readings, walked) = ([Reading](), [UInt8]())
        var reader = PathReader(keepsHashes: keepsHashes)
        var isAfterAuthority = false
        func add(_ tail: [UInt8], isOpen: Bool = false) {
            guard walked.count <= reach else { return }
            let reading = Reading(path: walked + tail, isOpen: isOpen)
            if !readings.suffix(4).contains(reading) { readings.append(reading) }
        }
        while reader.advance(in: path.span) {
            for part in reader.parts {
                // A service that takes this part literally matches no further. No rule has a semicolon.
                if reader.isSplit || part.kind != .name { add([slash, UInt8(ascii: ";")]) }
                switch part.kind {
                case .dotDot: return nil
                case .empty where walked.isEmpty:
                    // URL parsers read "//name/rest" as a host and "/rest", and differ on where the name ends.
                    isAfterAuthority = true
                    add([slash])
                case .empty, .dot: break
                case .name:
                    let segment = [slash] + reader.bytes[part.name]
                    walked += segment
                    if isAfterAuthority { readings.append(Reading(path: segment, isOpen: true)) }
                }
                if reader.mayEndPath(part) { add(part.kind == .name ? [] : [slash]) }
                if reader.hidesParts(part) { add([], isOpen: true) }
                guard readings.count <= readingsMax else { return nil }
            }
        }
        if path.last == slash || reader.parts.last?.kind != .name { walked.append(slash) }
        return readings + [Reading(path: walked)]
    }
}
