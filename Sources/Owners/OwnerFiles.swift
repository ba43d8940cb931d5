// The files about owners in a state folder, for the server and for the commands that run without one.

import PikoBase
public import PikoConfig
public import PikoGossip
public import PikoReactor
import PikoRecords
public import PikoServerSettings

/// Reads and writes them.
public struct OwnerFiles {
    private let files: DomainFiles

    /// `folder`: empty if the server has none.
    public init(folder: String) { files = DomainFiles(folder: folder) }

    private func read(_ name: String, bytesMax: Int) -> [UInt8]? {
        files.folder.isEmpty ? nil : try? FileContents.readFile("\(files.folder)/\(name)", bytesMax: bytesMax)
    }

    // MARK: Names

    public var book: OwnerBook {
        let file = read(RecordFile.name, bytesMax: RecordFile.bytesMax).flatMap { try? RecordFile(reading: $0, kinds: OwnerRecords.kinds) }
        return OwnerBook(file?.map ?? RecordMap())
    }

    /// Changes when the result of `heldNames` may.
    public var stamps: [FileStamp?] { [RecordFile.name, LeaseFile.name].map { FileStamp(of: "\(files.folder)/\($0)") } }

    /// What a tenant's file must not take. A start reads tenants before it has a node, and `check` has none. Nobody hears of a claim or a
    /// grant before the disk has it. `tenants`: those that are valid. One whose file is broken keeps its claims.
    package func heldNames(tenants: [TenantConfig], recorded: NameOwners) -> HeldNames {
        let scopes = Dictionary(tenants.map { ($0.id, $0.claims.scope) }) { _, last in last }
        let (held, now) = (book.held, SystemClock.unixNanoseconds / 1_000_000_000)
        let leases = read(LeaseFile.name, bytesMax: 64 << 20).flatMap(LeaseFile.parse)?.leases ?? []
        return held.adding(
            leases.filter { lease in
                let isKept = recorded.file(ofTenant: lease.tenant) != nil || held.user(ofEndpoint: lease.endpoint.text) != nil
                return lease.heldUntil > now && scopes[lease.tenant]?.permits(lease.name) ?? isKept
            })
    }

    // MARK: The files of version 0.3.0

    /// Runs `body` as the folder's owner, and alone.
    public func locking<Value, Failure: Error>(_ body: () throws(Failure) -> Value) throws(Failure) -> Value {
        try FileAccess.asOwner(of: files.folder) { () throws(Failure) in try FileAccess.locking(files.folder, body) }
    }

    public var invitedNames: [String] { ((try? FileContents.names(in: files.invites)) ?? []).filter(User.isValid(name:)) }

    public func invitesPath(of name: String) -> String { "\(files.invites)/\(name)" }

    /// The IDs of a name's old invites. A damaged file may have lost some.
    public func invites(of name: String) throws(SystemError) -> (ids: [String], isDamaged: Bool) {
        if FileAccess.isMissing(invitesPath(of: name)) { return ([], false) }
        let bytes = try FileContents.readFile(invitesPath(of: name), bytesMax: 1_048_576)
        let ids = bytes.split(separator: 0x0a).filter { !$0.contains(0) }.map { String(decoding: $0, as: UTF8.self) }
        return (ids, bytes.last != 0x0a || bytes.contains(0))
    }

    /// Notes an old invite where version 0.3.0 can revoke it. Call it within `locking`.
    public func record(_ order: InviteOrder) throws(OwnerError) {
        do throws(SystemError) {
            try FileAccess.makeFolders(files.invites)
            let ids = try invites(of: order.name).ids + [order.id]
            try FileContents.replace(invitesPath(of: order.name), with: Array(ids.map { $0 + "\n" }.joined().utf8))
        } catch {
            throw OwnerError(.unavailable, "cannot record the invite: \(error)")
        }
    }

    /// Reads the list of revoked tokens, and replaces it if `edit` returns true. It fails if someone else has written it meanwhile.
    public static func editRevocations(at path: String, _ edit: (inout RevocationText) -> Bool) throws(ConfigError) {
        guard !path.isEmpty else { throw ConfigError("the server has no list of revoked tokens; set \(RevocationFile.key)") }
        let stamp = FileStamp(of: path)
        do {
            var text = try RevocationText(path: path, bytes: try FileContents.readFile(path, bytesMax: RevocationFile.bytesMax))
            if edit(&text) { try FileContents.replace(path, with: try text.bytes(), if: { FileStamp(of: path) == stamp }) }
        } catch {
            throw error as? ConfigError ?? ConfigError("\(error)")
        }
    }
}

extension HeldNames {
    /// The same names, and the hosts of these leases.
    public func adding(_ leases: some Sequence<Lease>) -> HeldNames {
        var held = self
        for lease in leases where !lease.isReleased {
            if case .host(let host) = lease.name { held.add(claim: host, of: lease.endpoint.text, tenant: lease.tenant) }
        }
        return held
    }
}
