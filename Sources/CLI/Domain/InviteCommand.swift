// `piko server invite`: finds the server by its state folder, and asks it to invite or end a user. `InviteFiles` does without a server.

internal import PikoBase
internal import PikoConfig
internal import PikoDocuments
internal import PikoHelpers
internal import PikoJSON
internal import PikoNodeState
internal import PikoOwners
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
    /// Without the flag, an existing user keeps its limit.
    private var setsLimit = false

    /// Returns the exit status. The line for the user goes to standard output, and explanations to standard error.
    static func run(_ invocation: Invocation) throws(CommandFailure) -> Int32 {
        let name = invocation.arguments[0]
        let revokes = invocation.flags.contains { $0.name == "revoke" }
        if let problem = User.problem(ofName: name, isNew: !revokes) {
            Output.complain("piko: name: \(problem)\n")
            return 2
        }
        var command = try InviteCommand(name, try ConfigurationFile.load(InviteConfig.self, invocation, environment: [:]))
        command.setsLimit = invocation.flags.contains { $0.name == "max-endpoints" }
        let (text, answer) = try command.config.revokes ? command.revoke() : command.invite()
        guard Output.print(text) else { return 1 }
        return command.report(answer ?? LocalInviteAnswer()) ? 0 : 1
    }

    private init(_ name: String, _ config: InviteConfig) throws(CommandFailure) {
        let usual = [DomainDefaults.stateFolder(environment: ProgramEnvironment.variables), DomainDefaults.systemStateFolder]
        let candidates = (config.stateFolder.isEmpty ? usual : [config.stateFolder]).map(DomainFiles.init)
        guard let files = candidates.first(where: { !FileAccess.isMissing($0.terms) }) else {
            throw CommandFailure(
                """
                piko: no server with a domain has run with the state folder \(candidates[0].folder); start one with piko server \
                --domain NAME, or name its folder with --server.state-dir. piko users finds a running server without its folder
                """)
        }
        if let problem = FolderFormat.problem(of: files.folder) { throw CommandFailure("piko: \(problem)") }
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

    private var stored: InviteFiles { InviteFiles(name: name, files: OwnerFiles(folder: files.folder), terms: terms) }

    /// Nil if the server of this state folder is stopped, or has no control socket.
    private func ask(_ given: LocalInviteRequest) throws(CommandFailure) -> LocalInviteAnswer? {
        if terms.controlSocket.isEmpty { return nil }
        var request = given
        request.name = name
        request.folder = ProgramEnvironment.realPath(files.folder) ?? files.folder
        do {
            let answer = try ControlCommand.answerIfServed("invite", request.json.allMembers, at: terms.controlSocket)
            return answer.flatMap { $0.allMembers.isEmpty ? nil : LocalInviteAnswer($0) }
        } catch {
            // A server that hangs finds the revocation in its list later.
            let isListed = config.revokes && (try? stored.revoke())?.isEmpty == false
            let effect = isListed ? "The revocation is in this node's list, but no node has confirmed it. " : ""
            throw CommandFailure("piko: \(VisibleText.escaping(error.message))\n\(effect)Check the server, and run this command again.")
        }
    }

    private func refusal(_ answer: LocalInviteAnswer?) -> CommandFailure? {
        answer?.refusal.map { CommandFailure("piko: \(VisibleText.escaping($0))") }
    }

    /// Names the nodes that have the change. Returns whether all live nodes do.
    private func report(_ answer: LocalInviteAnswer) -> Bool {
        let hosts = HostNames(socket: terms.controlSocket)
        func nodes(_ names: [String]?) -> String? { names == [] ? nil : names.map(hosts.list) }
        let isAlone = [answer.confirmed, answer.tooOld, answer.unreachable].flatMap { $0 ?? [] }.count < 2 && answer.failure == nil
        for warning in answer.warnings ?? [] { Output.complain("warning: \(VisibleText.escaping(warning))\n") }
        let lines = [
            isAlone ? nil : nodes(answer.confirmed).map { "Stored on \($0)." },
            nodes(answer.unreachable).map { "These nodes are unreachable, and get the change when they return: \($0)." },
            answer.isSuspended == true ? "Warning: \(name) is suspended; see piko users --help." : nil,
            answer.failure.map { "piko: \($0)" },
            config.revokes ? nodes(answer.tooOld).map { "Copy \(terms.revocationFile) to the nodes that are too old: \($0)." } : nil,
        ]
        for case let line? in lines { Output.complain(VisibleText.escaping(line) + "\n") }
        return answer.failure == nil
    }

    // MARK: Inviting

    private func invite() throws(CommandFailure) -> (String, LocalInviteAnswer?) {
        let ssh = config.sshKeyFile.isEmpty ? nil : try SSHAccess(keyFile: config.sshKeyFile, for: name)
        let order = InviteOrder(for: name, lasting: config.expires, isForSSH: ssh != nil)
        let (token, answer) = try issue(order)
        if answer == nil || answer?.isOldKind == true {
            let reason = answer == nil ? "the server is stopped, or without a control socket" : "the cluster cannot store users now"
            Output.complain("Note: \(reason). So this is an invite of the old kind, which carries its own permissions.\n")
        }
        let expiry = order.expiry.map { "until " + Timestamp.text(unixSeconds: $0).prefix(10) } ?? "with no expiry"
        guard let ssh else {
            let news = "Invited \(name) \(expiry), for the endpoints \(name) and \(name)-*."
            Output.complain(InviteNote.text(after: news, for: name) + "\n")
            return (terms.login(token) + "\n", answer)
        }
        let (line, command) = try ssh.install(token: token.agent, id: order.id, server: server)
        for warning in ssh.warnings(url: terms.url) { Output.complain("Warning: \(VisibleText.escaping(warning))\n") }
        let address = terms.publicURL.split(separator: "*").joined(separator: name)
        Output.complain(
            """
            Added this line to \(SSHAccess.keysFile):
            \(line)

            Invited \(name) \(expiry). This command shares \(name)'s port 3000 at \(address). With -N it would serve nothing:

            """)
        return (command + "\n", answer)
    }

    private func issue(_ order: InviteOrder) throws(CommandFailure) -> (InviteToken, LocalInviteAnswer?) {
        try stored.checkRecord()
        var request = LocalInviteRequest()
        request.id = order.id
        request.expiry = order.expiry
        request.change.hosts = config.hosts.isEmpty ? nil : config.hosts
        request.change.ports = config.ports.isEmpty ? nil : config.ports
        request.change.reach = config.reach.isEmpty ? nil : config.reach
        request.change.endpointsMax = setsLimit ? config.endpointsMax : nil
        do throws(Refusal) {
            // The server may be stopped.
            _ = try request.change.records(for: User(id: 0, name: name, created: 0))
        } catch {
            throw CommandFailure("piko: \(error.message)")
        }
        let answer = try ask(request)
        if let refusal = refusal(answer) { throw refusal }
        guard let answer else {
            guard config.reach.isEmpty else { throw CommandFailure("piko: --reach: needs a running server of this version; start it") }
            return (try stored.invite(order, (ClaimScope(hosts: config.hosts, ports: config.ports), config.endpointsMax)), nil)
        }
        guard let token = InviteToken(text: answer.token ?? ""), SSHRules.needsNoQuoting(token.agent + token.client) else {
            throw CommandFailure("piko: the server's answer has no token; check that piko and the server have the same version")
        }
        return (token, answer)
    }

    // MARK: Revoking

    private func revoke() throws(CommandFailure) -> (String, LocalInviteAnswer?) {
        var request = LocalInviteRequest()
        request.revokes = true
        let answer = try ask(request)
        if let refusal = refusal(answer), answer?.isUnknown != true { throw refusal }
        let ids = answer == nil ? try stored.revoke() : answer?.endedInvites ?? []
        try stored.checkRecord()
        // The user may have ended earlier, at another node or without root.
        let ended = ids + stored.files.locking { stored.files.index.revoked.filter { $0.part == .id }.map(\.value) }
        let isRoot = ProgramEnvironment.userIdentifier == 0
        let hadKey = try SSHAccess.remove(ids: (isRoot ? ended : ids).filter { $0.hasPrefix(name + InviteOrder.sshMark) })
        // The record goes last, so that the command can be repeated after a failure.
        stored.forget(ended)
        guard !ids.isEmpty else {
            if hadKey { return ("\(name) was revoked earlier. The SSH key is removed.\n", nil) }
            throw refusal(answer) ?? CommandFailure("piko: \(name) has no invite from this server")
        }
        var text = "Revoked \(ids.count == 1 ? "the invite" : "\(ids.count) invites") of \(name). The tunnels close within two seconds"
        text += answer == nil ? ".\n" : ", and the hosts and ports are free.\n"
        if hadKey { text += "The SSH key is removed.\n" }
        if answer == nil {
            text += "This server is stopped. In a cluster, revoke \(name) on another node too, or copy "
            text += "\(VisibleText.escaping(terms.revocationFile)) to all nodes.\n"
        }
        return (text, answer)
    }
}
