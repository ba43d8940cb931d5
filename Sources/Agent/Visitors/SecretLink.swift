// A secret link's key and end, and the file that keeps them over a restart: `$XDG_STATE_HOME/piko/links/ID.json`.

internal import PikoJSON
internal import PikoReactor
internal import PikoText

/// One link.
struct SecretLink: Equatable {
    /// The agent answers this path itself, so the service's scripts never see the fragment.
    static let path = "/.piko-link"
    private static let keyBytes = 16

    let key: String
    /// The configured lifetime. A different one replaces the link.
    let seconds: UInt64
    /// In Unix time.
    var end: UInt64

    static var now: UInt64 { SystemClock.unixNanoseconds / 1_000_000_000 }

    /// The start of 2025. A clock that shows an earlier time has not been set.
    private static let earliest: UInt64 = 1_735_689_600
    static var isClockSet: Bool { now >= earliest }

    /// Whether `end` comes from a clock that was set.
    var isDated: Bool { end - min(end, seconds) >= Self.earliest }

    init(seconds: UInt64) {
        (key, self.seconds, end) = (Hex.encode(Random.bytes(Self.keyBytes)), seconds, Self.now + seconds)
    }

    /// Nil if the file is missing or damaged.
    init?(file: String) {
        guard let bytes = try? FileContents.readFile(file, bytesMax: 4_096), let json = try? JSONValue.parse(bytes.span),
            let key = json["key"]?.string, Hex.decode(key.utf8)?.count == Self.keyBytes, let seconds = json["seconds"]?.integer,
            let end = json["end"]?.integer, (0..<1 << 36).contains(end)
        else { return nil }
        (self.key, self.seconds, self.end) = (key, UInt64(clamping: seconds), UInt64(end))
    }

    var hasEnded: Bool { end <= Self.now }

    /// Zero while the clock cannot tell whether the link has ended.
    var secondsLeft: UInt64 { isDated && !Self.isClockSet ? 0 : end - min(end, Self.now) }

    func url(at address: String) -> String { "\(address.dropLast(address.hasSuffix("/") ? 1 : 0))\(Self.path)#\(key)" }

    /// `url` is for people and scripts. It has only the path while the public address is unknown.
    func save(to file: String, address: String) throws(SystemError) {
        let json = JSONValue(fields: [
            "url": .string(url(at: address)), "key": .string(key), "seconds": JSONValue(unsigned: seconds), "end": JSONValue(unsigned: end),
        ])
        try FileContents.replace(file, with: json.documentBytes + [0x0a])
    }
}
