// `piko users invite --ssh-key`: gets an invite from the server on this machine, and installs it with the user's key.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoOwners
import PikoReactor
import PikoWire

enum SSHInviteCommand {
    static let flag = FlagSpec(
        name: "ssh-key", placeholder: "FILE",
        help: "Invite the owner of this public SSH key, who then needs only ssh -R. Needs root on a node, and the Debian packages.")

    /// Returns the exit status.
    static func run(_ command: ManageCommand, keyFile: String, _ request: UserSettings) throws(CommandFailure) -> Int32 {
        let name = command.name
        if keyFile.isEmpty { throw CommandFailure("piko: --ssh-key: is empty; give it a value, or leave it out") }
        if command.wantsLoginVariable { throw CommandFailure("piko: --ssh-key can't be combined with --output env") }
        guard command.client.isLocal else {
            throw CommandFailure("piko: --ssh-key: installs the key on a node; run it there as root, without --server.url and $PIKO_TOKEN")
        }
        if let problem = User.problem(ofName: name) { throw CommandFailure("piko: name: \(problem)") }
        let ssh = try SSHAccess(keyFile: keyFile, for: name)
        let answer = try command.client.call(.post, command.path(in: "users") + "/ssh-invites", request.json)
        let made = SSHInvite(answer)
        let (token, server) = try plainParts(of: made, for: name)
        let installed = try ssh.install(token: token, id: made.invite.id, server: server)
        for warning in ssh.warnings(url: made.agentURL) { Output.complain("Warning: \(VisibleText.escaping(warning))\n") }
        let address = VisibleText.escaping(made.publicURL)
        let explanation = """
            Added this line to \(SSHAccess.keysFile):
            \(installed.line)

            Invited \(name) \(ManageCommand.validity(made.invite.expires)).
            This command shares \(name)'s port 3000 at \(address). With -N it would serve nothing:
            """
        // The token stays on the node.
        let shown = JSONValue.object(answer.allMembers.filter { !["token", "env"].contains($0.name) })
        return command.print(secret: installed.command, of: shown.updating(fields: ["command": .string(installed.command)]), explanation)
    }

    /// Root writes these into a path and a forced command, and the server has fewer rights than root.
    private static func plainParts(of made: SSHInvite, for name: String) throws(CommandFailure) -> (token: String, server: ServerURL) {
        let id = made.invite.id
        guard User.Invite.isValid(id: id, of: name), id.hasPrefix(name + InviteOrder.sshMark),
            let token = InviteToken(text: made.invite.token), SSHRules.needsNoQuoting(token.agent)
        else { throw CommandFailure("piko: the server's answer has no usable invite; use the server's own version of piko") }
        guard let server = try? ServerURL(settingText: made.agentURL), SSHRules.needsNoQuoting(made.agentURL) else {
            throw CommandFailure("piko: the server has no plain URL; check upstream.host and proxy.public_url")
        }
        return (token.agent, server)
    }
}
