// `piko server invite` when no server answers. The command then works on the files of
// the state folder, which the server imports.
//
// Each invite's `jti` is recorded, and revoking lists those. Revoking by `sub` would also end later invites for the same name.

internal import PikoBase
internal import PikoConfig
internal import PikoDocuments
internal import PikoHelpers
internal import PikoOwners
internal import PikoReactor
internal import PikoServerSettings

/// One user's invites in the files.
struct InviteFiles {
    let name: String
    let files: OwnerFiles
    let terms: InviteTerms

    /// Issues an invite of the old kind.
    func invite(_ order: InviteOrder, _ old: InviteOrder.OldTerms) throws(CommandFailure) -> InviteToken {
        try files.locking { () throws(CommandFailure) in
            let owners = files.owners
            let held = owners.index.held
            guard !terms.reserves(name) && !held.contains(.fleet(name)) && !owners.hasClaim(against: name) || held.contains(.user(name))
            else {
                throw CommandFailure("piko: \(name) is in use by a route, a rule, a fleet, a claim or forward_auth; choose another name")
            }
            if !held.contains(.user(name)), let use = Inheritance(owners.index, OperatorEndpoints(ServerConfig())).ofUser(name) {
                throw CommandFailure("piko: \(name) is in use: \(VisibleText.escaping(use)); choose another name")
            }
            do throws(Refusal) {
                let token = try order.signed(terms, old: old)
                try files.record(order)
                return token
            } catch {
                throw CommandFailure("piko: \(error.message)")
            }
        }
    }

    /// Returns the IDs that it has revoked.
    func revoke() throws(CommandFailure) -> [String] {
        try files.locking { () throws(CommandFailure) in
            let ids = Set(try recorded().ids + files.index.users(named: name).flatMap(\.invites).map(\.id)).sorted()
            if ids.isEmpty { return [] }
            do throws(ConfigError) {
                try OwnerFiles.editRevocations(at: terms.revocationFile) { list in
                    list.ended += ids.map { Revocation(.id, $0) }.filter { !list.ended.contains($0) }
                    return true
                }
            } catch {
                let lines = ids.map { "\n- jti: \(VisibleText.escaping($0))" }.joined()
                throw CommandFailure("piko: cannot revoke: \(error.message)\nAdd these entries to the list yourself:\(lines)")
            }
            return ids
        }
    }

    /// Removes the record of these invites. It stays if it has a new one meanwhile.
    func forget(_ ids: [String]) {
        files.locking { if (try? recorded().ids.allSatisfy(ids.contains)) == true { FileContents.remove(files.invitesPath(of: name)) } }
    }

    /// A record that has lost an ID would leave that invite valid after `--revoke`.
    func checkRecord() throws(CommandFailure) {
        guard try files.locking(recorded).isDamaged else { return }
        throw CommandFailure(
            """
            piko: \(files.invitesPath(of: name)) is damaged, so not all invites of \(name) are known. To revoke all of them permanently, add \
            "- sub: \(name)" to \(VisibleText.escaping(terms.revocationFile)). Then remove the damaged file.
            """)
    }

    private func recorded() throws(CommandFailure) -> (ids: [String], isDamaged: Bool) {
        do throws(SystemError) {
            return try files.invites(of: name)
        } catch {
            throw CommandFailure("piko: \(error)")
        }
    }
}
