// The file `leases` in `server.state_dir`: a header, then one lease on each line. Pure.

import PikoBase
public import PikoGossip

/// The file's text.
public enum LeaseFile {
    public static let name = "leases"
    public static let header = "piko-leases 1"

    /// The lines behind the frame.
    public static func body(of leases: some Sequence<Lease>) -> [UInt8] {
        Array(leases.sorted { $0.name < $1.name }.map { $0.text + "\n" }.joined().utf8)
    }

    /// Returns nil for another format. A damaged line costs only its own lease.
    public static func parse(_ bytes: [UInt8]) -> (leases: [Lease], damaged: Int)? {
        let lines = String(decoding: bytes, as: UTF8.self).parts(between: "\n")
        guard lines.first == header || header.utf8.starts(with: bytes) else { return nil }
        let leases = lines.dropFirst().compactMap(Lease.init(text:))
        return (leases, lines.dropFirst().count - leases.count)
    }
}
