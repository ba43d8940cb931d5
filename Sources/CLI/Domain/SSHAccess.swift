// `piko users invite --ssh-key`. The system's sshd forwards one loopback port to the user's machine, and runs our agent for that port
// as the key's forced command. Root owns all files here, so a session can't change them.

internal import PikoAuthentication
internal import PikoConfig
internal import PikoHelpers
internal import PikoReactor
internal import PikoText

/// One user's access by SSH.
struct SSHAccess {
    private static let folder = "/var/lib/piko-ssh"
    static let keysFile = folder + "/authorized_keys"
    /// Holds the highest port that anyone has had. No port is given out twice, because a revoked user's connection may still claim it.
    private static let portFile = folder + "/last-port"

    private let name: String
    private let key: String
    private let group: UInt32
    private let agent: String
    private let daemon: SSHDaemon

    /// Checks the key, the machine and sshd's configuration. Installs nothing.
    init(keyFile: String, for name: String) throws(CommandFailure) {
        let key: String
        do {
            key = try SSHPublicKey(file: try FileContents.read(keyFile, bytesMax: 65_536)).text
        } catch let problem as SSHPublicKey.Problem {
            throw CommandFailure("piko: --ssh-key: \(keyFile): \(problem.rawValue)")
        } catch {
            throw CommandFailure("piko: --ssh-key: \(error)")
        }
        guard ProgramEnvironment.userIdentifier == 0, let group = FileAccess.group(ofUser: SSHRules.user) else {
            throw CommandFailure("piko: --ssh-key: needs root, and the user \(SSHRules.user) from the Debian package piko-server")
        }
        guard let agent = ProgramEnvironment.siblingPath("piko-agent"), !FileAccess.isMissing(agent), SSHRules.needsNoQuoting(agent) else {
            throw CommandFailure("piko: --ssh-key: needs piko-agent beside piko, in a folder with a plain name; apt install piko-agent")
        }
        // sshd prefers the first line for a key, so the second user would get the first one's endpoint.
        if let other = try Self.lines().first(where: { $0.contains(" \(key) ") && SSHRules.name(of: $0) != name }) {
            throw CommandFailure(
                "piko: --ssh-key: \(SSHRules.name(of: other)) already uses this key; use another key, or revoke that invite")
        }
        (self.name, self.key, self.group, self.agent) = (name, key, group, agent)
        daemon = try SSHDaemon(keysFile: Self.keysFile)
    }

    private static func lines() throws(CommandFailure) -> [String] {
        if FileAccess.isMissing(keysFile) { return [] }
        do throws(SystemError) {
            return try FileContents.readFile(keysFile, bytesMax: 16_777_216).split(separator: 0x0a).map {
                String(decoding: $0, as: UTF8.self)
            }
        } catch {
            throw CommandFailure("piko: \(error)")
        }
    }

    /// Named after the token's ID, so that an old key or session never gets a newer token.
    private static func tokenFile(_ id: String) -> String { "\(folder)/\(id).token" }

    /// What may keep the user from connecting, although the invite is sound.
    func warnings(url: String) -> [String] {
        let lists = ["AllowUsers", "AllowGroups"].filter { daemon.settings[$0.lowercased()] != nil }
        var warnings = lists.map { "sshd has \($0); make sure that it includes \(SSHRules.user)" }
        if daemon.listener.isLoopback { warnings.append("sshd takes this key only on loopback; add a public ListenAddress") }
        // The agent's login, without a token and without a place to store one. A server that it reaches asks for the token.
        let answer = Subprocess.run(["/usr/bin/env", "-i", "HOME=/dev/null", agent, "login", url]).output
        if !answer.contains("needs a token") {
            warnings.append("the user's agent runs on this machine, and must reach and trust \(url) from here: \(answer.dropLast())")
        }
        return warnings
    }

    /// Adds the key. Returns its line, and the command for the user. A key that is invited again keeps its port.
    func install(token: String, id: String, server: ServerURL) throws(CommandFailure) -> (line: String, command: String) {
        let (url, sshPort) = (server.settingText, daemon.listener.port)
        try Self.writing { () throws(SystemError) in
            try FileAccess.makeFolders(Self.folder)
            try FileAccess.share(Self.folder, mode: 0o750, group: group)
        }
        return try FileAccess.locking(Self.folder) { () throws(CommandFailure) in
            let lines = try Self.lines()
            let port: UInt16
            if let own = lines.first(where: { $0.contains(" \(key) ") }).flatMap(SSHRules.port) {
                port = own
            } else {
                port = try takePort(lines)
            }
            let command = [
                agent, "agent", "http", name, "127.0.0.1:\(port)", "--connect.url", url, "--connect.token-file", Self.tokenFile(id),
                "--until-hangup", "--grace-period", "1s", "--log.format", "live",
            ]
            try Self.write([token], to: Self.tokenFile(id), group: group)
            let line = Self.expiring(SSHRules.line(key: key, name: name, port: port, command: command))
            try Self.write(lines.filter { !$0.contains(" \(key) ") }.map(Self.expiring) + [line], to: Self.keysFile, group: group)
            // With ExitOnForwardFailure, ssh would leave before its agent can end a dead session that holds the port.
            let options = "-o ExitOnForwardFailure=no" + (sshPort == 22 ? "" : " -p \(sshPort)")
            // With localhost, Windows' ssh tries only ::1.
            return (line, "ssh \(options) -R \(port):127.0.0.1:3000 \(SSHRules.user)@\(server.host)")
        }
    }

    /// Lets a line's key end with its token. This also mends stored lines that have no end.
    private static func expiring(_ line: String) -> String {
        SSHRules.line(line) {
            guard let file = SSHRules.tokenFile(of: line), let token = try? SecretFile.read(file, "", FileContents.readFile),
                let expiry = try? TokenClaims.unproven(of: Array(token.utf8).span).expiry
            else { return nil }
            return expiryTime(expiry)
        }
    }

    private static let readsUTC = SSHRules.readsUTC(version: Subprocess.run([SSHDaemon.program, "-V"]).output)

    /// The time as sshd reads it. Without an environment, `date` uses the machine's time zone, as sshd does.
    private static func expiryTime(_ unixSeconds: UInt64) -> String {
        let form = readsUTC ? ["-u", "+%Y%m%d%H%M%SZ"] : ["+%Y%m%d%H%M%S"]
        let (succeeded, output) = Subprocess.run(["/usr/bin/env", "-i", "date", "-d", "@\(unixSeconds)"] + form)
        // Without a time the key is refused, rather than valid for ever.
        return succeeded ? String(output.prefix { !$0.isNewline }) : "19700102"
    }

    private func takePort(_ lines: [String]) throws(CommandFailure) -> UInt16 {
        let saved = (try? SecretFile.read(Self.portFile, "", FileContents.readFile)).flatMap { UInt16($0) }
        let last = (lines.compactMap(SSHRules.port) + [saved ?? 0]).max() ?? 0
        guard let port = SSHRules.ports.first(where: { $0 > last && Self.isFree($0) }) else {
            throw CommandFailure(
                "piko: --ssh-key: all ports are used up; revoke the SSH users, end their sessions, and remove \(Self.portFile)")
        }
        try Self.write(["\(port)"], to: Self.portFile, group: group)
        return port
    }

    /// Removes the keys and tokens of these invites from this machine. It needs root. Returns whether there were any.
    static func remove(ids: [String]) throws(CommandFailure) -> Bool {
        guard !ids.isEmpty, let group = FileAccess.group(ofUser: SSHRules.user), !FileAccess.isMissing(keysFile) else { return false }
        return try FileAccess.locking(folder) { () throws(CommandFailure) in
            let (files, all) = (ids.filter { !$0.contains("/") }.map(tokenFile), try lines())
            let kept = all.filter { line in !files.contains { line.contains(" \($0) ") } }
            try write(kept.map(expiring), to: keysFile, group: group)
            for file in files { FileContents.remove(file) }
            return kept.count < all.count
        }
    }

    private static func isFree(_ port: UInt16) -> Bool {
        guard let address = SocketAddress(address: "127.0.0.1", port: port) else { return false }
        do throws(SystemError) {
            _ = try Listener.bind(address)
            return true
        } catch {
            return false
        }
    }

    private static func write(_ lines: [String], to path: String, group: UInt32) throws(CommandFailure) {
        try writing { () throws(SystemError) in
            try FileContents.replace(path, with: Array(lines.map { $0 + "\n" }.joined().utf8))
            try FileAccess.share(path, mode: 0o640, group: group)
        }
    }

    private static func writing(_ body: () throws(SystemError) -> Void) throws(CommandFailure) {
        do throws(SystemError) {
            try body()
        } catch {
            throw CommandFailure("piko: cannot change the SSH users: \(error)")
        }
    }
}
