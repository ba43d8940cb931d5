// What `StateFile` has to know about one kind of file in `server.state_dir`. Pure.

internal import PikoMigrations
import PikoNodeState
import PikoOwners
import PikoServerSettings

/// A file's name, and the way in which it states its size.
package struct StateFormat {
    package let name: String
    /// The log's message when the file can't be read or written.
    package let failure: StaticString
    /// The text around the size, in the file's first lines. Nil: the file's syntax shows where it ends.
    package let frame: (before: String, after: String)?

    package init(
        name: String, failure: StaticString = "cannot save state for the next start", frame: (before: String, after: String)? = nil
    ) {
        self.name = name
        self.failure = failure
        self.frame = frame
    }

    package static let devicesHeader = "piko devices 1"

    package static let usage = StateFormat(name: NodeFiles.usage, failure: "usage totals can't be saved")
    /// The size is the grant time of a claim that has expired.
    package static let leases = StateFormat(
        name: ClaimFile.name, failure: "cannot use the file of claims; new claims are refused",
        frame: ("\(ClaimFile.header)\nsize.invalid - 0 0 ", " 0 r"))
    package static let tenantNames = StateFormat(name: TenantFileLedger.fileName, frame: ("[\"size\",", "]"))
    package static let fileTenants = StateFormat(name: "file-tenants.json")
    package static let recipients = StateFormat(name: "recipients.json")
    package static let revocations = StateFormat(name: "revoked-tokens.last-good", frame: ("# size ", ""))

    package static func devices(_ page: Int) -> StateFormat {
        StateFormat(name: "devices-\(page)", failure: "cannot save the list of devices", frame: ("\(devicesHeader) size ", ""))
    }

    /// The file that holds `body`.
    func framing(_ body: [UInt8]) -> [UInt8] { frame.map { Array("\($0.before)\(body.count)\($0.after)\n".utf8) + body } ?? body }

    /// Whether the file is empty, holds only zeros, or has less than it states.
    package func isCut(_ file: [UInt8]) -> Bool {
        if file.allSatisfy({ $0 == 0 }) { return true }
        guard let frame else { return false }
        guard file.starts(with: frame.before.utf8) else { return FormsOf0_3_0.isCut(withoutSize: file, sizePrefix: frame.before) }
        let rest = file.dropFirst(frame.before.utf8.count)
        let digits = rest.prefix { (0x30...0x39).contains($0) }
        guard let end = rest.firstIndex(of: 0x0A) else { return true }
        // The list of revoked tokens may begin with its author's comment.
        guard rest[digits.endIndex..<end].elementsEqual(frame.after.utf8) else { return false }
        return file.count - end - 1 < Int(String(decoding: digits, as: UTF8.self)) ?? 0
    }
}
