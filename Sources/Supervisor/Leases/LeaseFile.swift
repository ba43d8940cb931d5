// The file `leases` in `server.state_dir`: a header, then one lease on each line.

import Glibc
import PikoBase
import PikoGossip
import PikoReactor
import PikoTelemetry

/// Reads and writes the file. It never overwrites a file that it could not read.
struct LeaseFile {
    private var path: String?
    private var wasRead = false
    /// Why the last attempt to read or write failed.
    private(set) var failure: String?

    private static let header = "piko-leases 1"
    private static let bytesMax = 16 << 20

    static func bytes(of leases: some Sequence<Lease>) -> [UInt8] {
        Array(([header] + leases.sorted { $0.name < $1.name }.map(\.text)).map { $0 + "\n" }.joined().utf8)
    }

    /// Returns nil for another format. A damaged line costs only its own lease.
    static func parse(_ bytes: [UInt8]) -> (leases: [Lease], damaged: Int)? {
        let lines = String(decoding: bytes, as: UTF8.self).parts(between: "\n")
        guard lines.isEmpty || lines.first == header else { return nil }
        let leases = lines.dropFirst().compactMap(Lease.init(text:))
        return (leases, lines.dropFirst().count - leases.count)
    }

    /// Returns the stored leases if the folder is new or could not be read before, and otherwise nil.
    mutating func open(_ folder: String, log: Logger) -> [Lease]? {
        let wanted = folder.isEmpty ? nil : "\(folder)/leases"
        if wanted != path { (path, wasRead, failure) = (wanted, false, nil) }
        guard let path, !wasRead else { return nil }
        var bytes: [UInt8] = []
        do throws(SystemError) {
            bytes = try FileContents.readFile(path, bytesMax: Self.bytesMax)
        } catch {
            guard error.code == ENOENT else { return fail(error.description, log) }
        }
        guard let (leases, damaged) = Self.parse(bytes) else { return fail("\(path) has an unknown format; restore it or remove it", log) }
        if damaged > 0 {
            log.error(.server, "skipped damaged lines in the file of claims") {
                $0.field("path", path)
                $0.field("lines", damaged)
            }
        }
        (wasRead, failure) = (true, nil)
        return leases
    }

    /// Returns false if it has to be tried again.
    mutating func save(_ leases: some Collection<Lease>, log: Logger) -> Bool {
        guard let path else { return true }
        guard wasRead else { return false }
        do throws(SystemError) {
            try FileContents.replace(path, with: Self.bytes(of: leases))
            failure = nil
        } catch {
            _ = fail(error.description, log)
        }
        return failure == nil
    }

    private mutating func fail(_ reason: String, _ log: Logger) -> [Lease]? {
        if failure == nil {
            log.error(.server, "cannot use the file of claims; new claims are refused") {
                $0.field("err", reason)
                $0.field("hint", "check that server.state_dir exists, is writable and has free space")
            }
        }
        failure = reason
        return nil
    }
}
