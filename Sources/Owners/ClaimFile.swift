// The file `leases` in `server.state_dir`: a header, then one claim on each line. Pure.

import PikoBase
public import PikoGossip

/// The file's text.
public enum ClaimFile {
    public static let name = "leases"
    /// A restore leaves this file, in the same format, for the node's first start.
    public static let restoredName = "restored-leases"
    public static let header = "piko-leases 1"

    /// The lines behind the frame.
    public static func body(of claims: some Sequence<Claim>) -> [UInt8] {
        Array(claims.sorted { $0.name < $1.name }.map { $0.text + "\n" }.joined().utf8)
    }

    /// The claims that were held at the time of a backup, with the time that they had left; nil if there are none. Times are Unix seconds.
    public static func restoring(_ bytes: [UInt8], backupTime: UInt64, now: UInt64) -> [UInt8]? {
        guard now > backupTime, let stored = parse(bytes) else { return nil }
        var held = stored.claims.filter { !$0.isReleased && $0.heldUntil > backupTime }
        for index in held.indices { held[index].heldUntil += now - backupTime }
        return held.isEmpty ? nil : Array("\(header)\n".utf8) + body(of: held)
    }

    /// Returns nil for another format. A damaged line costs only its own claim.
    public static func parse(_ bytes: [UInt8]) -> (claims: [Claim], damaged: Int)? {
        let lines = String(decoding: bytes, as: UTF8.self).parts(between: "\n")
        guard lines.first == header || header.utf8.starts(with: bytes) else { return nil }
        let claims = lines.dropFirst().compactMap(Claim.init(text:))
        return (claims, lines.dropFirst().count - claims.count)
    }
}
