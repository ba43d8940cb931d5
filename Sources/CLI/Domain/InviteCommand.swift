// `piko server invite`: signs a user's tokens with the keys in the server's state folder, and revokes them.
//
// Each invite's `jti` is recorded, and revoking lists those. Revoking by `sub` would also end later invites for the same name.

internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoHelpers
internal import PikoReactor
internal import PikoServerSettings
internal import PikoTelemetry
internal import PikoText

/// One run of the command.
struct InviteCommand {
    private let name: String
    private let config: InviteConfig
    private let files: DomainFiles
    private let terms: InviteTerms
    private let server: ServerURL

    /// In the ID of an invite by SSH key.
    private static let sshMark = "-ssh-"

    /// Returns the exit status. The line for the user goes to standard output, and explanations to standard error.
    static func run(_ invocation: Invocation) throws(CommandFailure) -> Int32 {
        let name = invocation.arguments[0]
        if let problem = InviteConfig.problem(ofName: name) {
            Output.complain("piko: NAME: \"\(VisibleText.escaping(name))\" \(problem)\n")
            return 2
        }
        let command = try InviteCommand(name, try ConfigurationFile.load(InviteConfig.self, invocation, environment: [:]))
        if command.config.revokes { return Output.print(try command.revoke()) ? 0 : 1 }
        return Output.print(try command.config.sshKeyFile.isEmpty ? command.invite() : command.inviteBySSH()) ? 0 : 1
    }

    private init(_ name: String, _ config: InviteConfig) throws(CommandFailure) {
        let usual = [DomainDefaults.stateFolder(environment: ProgramEnvironment.variables), DomainDefaults.systemStateFolder]
        let candidates = (config.stateFolder.isEmpty ? usual : [config.stateFolder]).map(DomainFiles.init)
        guard let files = candidates.first(where: { !FileAccess.isMissing($0.terms) }) else {
            throw CommandFailure(
                """
                piko: no server with a domain has run with the state folder \(candidates[0].folder); start one with piko server \
                --domain NAME, or name its folder with --server.state-dir
                """)
        }
        (self.name, self.config, self.files) = (name, config, files)
        let text: String
        do throws(SystemError) {
            text = String(decoding: try FileContents.readFile(files.terms, bytesMax: 65_536), as: UTF8.self)
        } catch {
            throw CommandFailure("piko: \(error); run this command as root or as the server's user")
        }
        // A cut file would reserve no names, or sign without an audience.
        guard text.hasSuffix("\n"), text.split(separator: "\n").contains(where: { $0.hasPrefix("reserved=") }) else {
            throw CommandFailure("piko: \(files.terms) is damaged; a running server writes it anew within seconds, so try again")
        }
        terms = InviteTerms(text: text)
        // These end up in commands for other people's shells.
        guard let server = try? ServerURL(settingText: terms.url),
            [terms.url, terms.unusualForwardURL ?? ""].allSatisfy(SSHRules.needsNoQuoting)
        else {
            throw CommandFailure("piko: \(files.terms) has no plain URL; check upstream.host and proxy.public_url, and restart the server")
        }
        self.server = server
    }

    private var record: String { "\(files.invites)/\(name)" }

    /// Runs `body` as the server's user, and alone.
    private func inState<Value>(_ body: () throws(CommandFailure) -> Value) throws(CommandFailure) -> Value {
        try FileAccess.asOwner(of: files.folder) { () throws(CommandFailure) in try FileAccess.locking(files.folder, body) }
    }

    // MARK: Inviting

    private func invite() throws(CommandFailure) -> String {
        let (token, expiry) = try issue(id: newID("-"), endpoints: [name, name + "-*"])
        Output.complain("Invited \(name) \(expiry), for the endpoints \(name) and \(name)-*. Send \(name) this command privately:\n")
        return "piko login \(terms.url)\(terms.unusualForwardURL.map { " --forward-url " + $0 } ?? "") --token \(token.text)\n"
    }

    private func inviteBySSH() throws(CommandFailure) -> String {
        let ssh = try SSHAccess(keyFile: config.sshKeyFile, for: name)
        let id = newID(Self.sshMark)
        let (token, expiry) = try issue(id: id, endpoints: [name])
        let (line, command) = try ssh.install(token: token.agent, id: id, server: server)
        for warning in ssh.warnings(url: terms.url) { Output.complain("Warning: \(VisibleText.escaping(warning))\n") }
        let address = terms.publicURL.split(separator: "*").joined(separator: name)
        Output.complain(
            """
            Added this line to \(SSHAccess.keysFile):
            \(line)

            Invited \(name) \(expiry). This command shares \(name)'s port 3000 at \(address). With -N it would serve nothing:

            """)
        return command + "\n"
    }

    private func newID(_ mark: String) -> String { name + mark + String(Random.number(), radix: 36) }

    private func issue(id: String, endpoints: [String]) throws(CommandFailure) -> (token: InviteToken, expiry: String) {
        guard !terms.agents.keyFile.isEmpty else {
            throw CommandFailure("piko: invites need upstream.auth.hmac_secret_key_file and no tenants; use piko token create instead")
        }
        guard !terms.reserves(name) else {
            throw CommandFailure("piko: \(name) could serve an endpoint that the server uses for forward_auth; choose another name")
        }
        var client = NewToken()
        (client.endpoints, client.subject, client.id) = (endpoints, name, id)
        if config.expires > .zero {
            client.expiry = SystemClock.unixNanoseconds / 1_000_000_000 + max(1, UInt64(clamping: config.expires.components.seconds))
        }
        var agent = client
        // No limit on an agent's streams: it would turn its data connections off.
        agent.limits = QuotaLimits(tunnels: UInt32(4 * config.endpointsMax), endpoints: UInt32(config.endpointsMax))
        agent.claimable = ClaimScope(hosts: config.hosts, ports: config.ports)
        client.limits = QuotaLimits(streams: 1_024)
        let token = try inState { () throws(CommandFailure) in
            try checkRecord()
            let token = InviteToken(agent: try sign(agent, terms.agents), client: try sign(client, terms.clients))
            do throws(SystemError) {
                try FileAccess.makeFolders(files.invites)
                try FileContents.replace(record, with: Array((try recordedIDs() + [agent.id]).map { $0 + "\n" }.joined().utf8))
            } catch {
                throw CommandFailure("piko: cannot record the invite: \(error)")
            }
            return token
        }
        return (token, agent.expiry.map { "until " + Timestamp.text(unixSeconds: $0).prefix(10) } ?? "without an end")
    }

    private func sign(_ claims: NewToken, _ signing: InviteTerms.Signing) throws(CommandFailure) -> String {
        guard !signing.keyFile.isEmpty else { return "" }
        var token = claims
        (token.issuer, token.audience) = (signing.issuer, signing.audience)
        do {
            let secret = try SecretFile.read(signing.keyFile, "the server's key", FileContents.readFile)
            return token.signed(with: try SigningKey(secret: Array(secret.utf8)))
        } catch {
            throw CommandFailure("piko: \((error as? ConfigError)?.message ?? "\(signing.keyFile): is not a usable key")")
        }
    }

    private func recordedIDs() throws(SystemError) -> [String] {
        if FileAccess.isMissing(record) { return [] }
        return try FileContents.readFile(record, bytesMax: 1_048_576).split(separator: 0x0a).map { String(decoding: $0, as: UTF8.self) }
    }

    /// A record that has lost an ID would leave that invite valid after `--revoke`.
    private func checkRecord() throws(CommandFailure) {
        guard let bytes = try? FileContents.readFile(record, bytesMax: 1_048_576), bytes.last != 0x0a || bytes.contains(0) else { return }
        throw CommandFailure(
            """
            piko: \(record) is damaged, so not all invites of \(name) are known. To end all of them for good, add "- sub: \(name)" to \
            \(VisibleText.escaping(terms.revocationFile)). Then remove the damaged file.
            """)
    }

    // MARK: Revoking

    private func revoke() throws(CommandFailure) -> String {
        let ids = try inState { () throws(CommandFailure) in
            let ids: [String]
            do throws(SystemError) {
                ids = try recordedIDs().filter { !$0.utf8.contains(0) }
            } catch {
                throw CommandFailure("piko: \(error)")
            }
            if !ids.isEmpty { try addRevocations(ids) }
            try checkRecord()
            guard !ids.isEmpty else {
                let known = ((try? FileContents.names(in: files.invites)) ?? []).prefix(20).joined(separator: ", ")
                throw CommandFailure("piko: \(name) has no invite from this server" + (known.isEmpty ? "" : "; it has invited \(known)"))
            }
            return ids
        }
        let byKey = ids.filter { $0.contains(Self.sshMark) }
        if !byKey.isEmpty { try SSHAccess.remove(ids: byKey) }
        // The record goes last, so that the command can be repeated after a failure. It stays if it has a new invite meanwhile.
        try inState { if (try? recordedIDs()) == ids { FileContents.remove(record) } }
        var text = "Revoked \(ids.count == 1 ? "the invite" : "\(ids.count) invites") of \(name). The tunnels close within two seconds.\n"
        if !byKey.isEmpty { text += "The SSH key is removed. An SSH connection that is still open stays, but gets no requests.\n" }
        return text + "In a cluster, copy \(VisibleText.escaping(terms.revocationFile)) to the other nodes.\n"
    }

    /// Appends to the list, so that the operator's entries and comments stay.
    private func addRevocations(_ ids: [String]) throws(CommandFailure) {
        let path = terms.revocationFile
        guard !path.isEmpty else { throw CommandFailure("piko: the server has no list of revoked tokens; set \(RevocationFile.key)") }
        let lines = ids.map { "- jti: \($0)\n" }.joined()
        do {
            let old = try FileContents.readFile(path, bytesMax: RevocationFile.bytesMax)
            guard let entries = try RevocationFile.parse(ConfigFile(name: path, bytes: old)) else { throw RevocationFile.blank(path) }
            let new = (entries.isEmpty ? [] : old.last == 0x0a ? old : old + [0x0a]) + Array(lines.utf8)
            let listed = Set((try RevocationFile.parse(ConfigFile(name: path, bytes: new)) ?? []).map(\.value))
            guard listed.isSuperset(of: ids) else { throw ConfigError("\(path): can't be extended; save it as UTF-8") }
            try FileContents.replace(path, with: new)
        } catch {
            throw CommandFailure("piko: cannot revoke: \(error)\nAdd these entries to \(path) yourself:\n\(lines.dropLast())")
        }
    }
}
