// The file `leases` in `server.state_dir`: a header, then one lease on each line. Pure.

import PikoBase
public import PikoGossip

/// The file's text.
public enum LeaseFile {
    public static let name = "leases"
    /// A restore leaves this file, in the same format, for the node's first start.
    public static let restoredName = "restored-leases"
    public static let header = "piko-leases 1"

    /// The lines behind the frame.
    public static func body(of leases: some Sequence<Lease>) -> [UInt8] {
        Array(leases.sorted { $0.name < $1.name }.map { $0.text + "\n" }.joined().utf8)
    }

    /// The leases that were held at the time of a backup, with the time that they had left; nil if there are none. Times are Unix seconds.
    public static func restoring(_ bytes: [UInt8], backupTime: UInt64, now: UInt64) -> [UInt8]? {
        guard now > backupTime, let stored = parse(bytes) else { return nil }
        var held = stored.leases.filter { !$0.isReleased && $0.heldUntil > backupTime }
        for index in held.indices { held[index].heldUntil += now - backupTime }
        return held.isEmpty ? nil : Array("\(header)\n".utf8) + body(of: held)
    }

    /// Returns nil for another format. A damaged line costs only its own lease.
    public static func parse(_ bytes: [UInt8]) -> (leases: [Lease], damaged: Int)? {
        let lines = String(decoding: bytes, as: UTF8.self).parts(between: "\n")
        guard lines.first == header || header.utf8.starts(with: bytes) else { return nil }
        let leases = lines.dropFirst().compactMap(Lease.init(text:))
        return (leases, lines.dropFirst().count - leases.count)
    }
}
