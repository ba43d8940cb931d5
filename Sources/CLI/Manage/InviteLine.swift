// `--output env`: turns an invite into a line for an environment file.
//
// It reads the invite's `piko login` command, because servers of every version send that.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoReactor
import PikoText

enum InviteLine {
    static let format = "env"
    static let flag = FlagSpec(
        name: "output", placeholder: "table|json|yaml|csv|env",
        help: "env prints a PIKO_LOGIN line for a container or a CI job. The default is the piko login command.")

    /// `isLocal`: whether the server's files are on this machine.
    static func make(_ invite: InviteDocument, isLocal: Bool) throws(CommandFailure) -> String {
        func value(after mark: String) -> String? {
            let rest = invite.command.pieces(between: mark).dropFirst().first
            return rest?.pieces(between: " --").first.map { String($0) }
        }
        var fields = ["token": invite.token]
        fields["url"] = value(after: "piko login ")
        fields["forward_url"] = value(after: " --forward-url ")
        guard var login = try? LoginVariable(fields: fields) else {
            throw CommandFailure("piko: this version cannot read the server's invite; run the command again without --output env")
        }
        guard let file = value(after: " --ca ") else { return login.line }
        if isLocal, let certificate = certificate(in: ShellText.text(ofWord: file)) {
            login.authorities = certificate
        } else {
            let advice = "give the agent a copy with --connect.tls.root-cas"
            Output.complain("warning: the line lacks the server's certificate, \(VisibleText.escaping(file)); \(advice)\n")
        }
        return login.line
    }

    /// The server names the file, and root may run this command. So nothing but a certificate is passed on.
    private static func certificate(in path: String) -> String? {
        guard let bytes = try? FileContents.readFile(path, bytesMax: 65_536) else { return nil }
        let end = "-----END CERTIFICATE-----"
        let pieces = String(decoding: bytes, as: UTF8.self).pieces(between: end)
        guard pieces.count > 1, pieces[0].hasPrefix("-----BEGIN CERTIFICATE-----") else { return nil }
        return "\(pieces[0])\(end)\n"
    }
}
