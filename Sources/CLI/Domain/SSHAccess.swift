// `piko server invite --ssh-key`. The system's sshd forwards one loopback port to the user's machine, and runs our agent for that port
// as the key's forced command. Root owns all files here, so a session can't change them.

internal import PikoConfig
internal import PikoReactor

/// One user's access by SSH.
struct SSHAccess {
    private static let folder = "/var/lib/piko-ssh"
    static let keysFile = folder + "/authorized_keys"

    private let name: String
    private let key: String
    private let group: UInt32
    private let agent: String
    private let sshPort: String

    /// Checks the key, the machine and sshd's configuration. Changes nothing.
    init(keyFile: String, for name: String) throws(CommandFailure) {
        let text: String
        do throws(ConfigError) {
            text = try SecretFile.read(keyFile, "--ssh-key", FileContents.read)
        } catch {
            throw CommandFailure("piko: \(error.message)")
        }
        guard let key = SSHRules.publicKey(in: text) else {
            throw CommandFailure("piko: --ssh-key: \(keyFile): is not one public SSH key; pass a file such as id_ed25519.pub")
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
        sshPort = try Self.checkedSettings()["port"] ?? "22"
    }

    private static func checkedSettings() throws(CommandFailure) -> [String: String] {
        // The address stands for any client (RFC 5737). sshd only matches it against its configuration.
        let (succeeded, output) = Subprocess.run(["/usr/sbin/sshd", "-T", "-C", "user=\(SSHRules.user),host=client.invalid,addr=192.0.2.1"])
        guard succeeded else {
            throw CommandFailure("piko: --ssh-key: sshd -T failed: \(output.prefix { !$0.isNewline }); install and start openssh-server")
        }
        let settings = SSHRules.settings(in: output)
        let missing = SSHRules.missing(in: settings, keysFile: keysFile)
        guard missing.isEmpty else {
            throw CommandFailure(
                """
                piko: --ssh-key: sshd does not confine the user \(SSHRules.user), so nobody was invited. It needs: \
                \(missing.joined(separator: ", ")). Include /etc/ssh/sshd_config.d/piko.conf in sshd_config, before any other Match block.
                """)
        }
        return settings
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

    private static func tokenFile(_ name: String) -> String { "\(folder)/\(name).token" }

    /// Adds the key. Returns its line, and the command for the user. All keys of one user share a port.
    func install(token: String, url: String) throws(CommandFailure) -> (line: String, command: String) {
        guard let server = try? ServerURL(settingText: url), SSHRules.needsNoQuoting(url) else {
            throw CommandFailure("piko: --ssh-key: the server's URL is not usable; restart the server")
        }
        try Self.writing { () throws(SystemError) in
            try FileAccess.makeFolders(Self.folder)
            try FileAccess.share(Self.folder, mode: 0o750, group: group)
        }
        return try FileAccess.locking(Self.folder) { () throws(CommandFailure) in
            let lines = try Self.lines()
            let taken = Set(lines.compactMap(SSHRules.port))
            let own = lines.first { SSHRules.name(of: $0) == name }.flatMap(SSHRules.port)
            guard let port = own ?? SSHRules.ports.first(where: { !taken.contains($0) && Self.isFree($0) }) else {
                throw CommandFailure("piko: --ssh-key: no port is free for another user; revoke an invite first")
            }
            let command = [
                agent, "agent", "http", name, "127.0.0.1:\(port)", "--connect.url", url, "--connect.token-file", Self.tokenFile(name),
                "--until-hangup", "--grace-period", "1s", "--log.format", "live",
            ]
            let line = SSHRules.line(key: key, name: name, port: port, command: command)
            try Self.write([token], to: Self.tokenFile(name), group: group)
            try Self.write(lines.filter { !$0.contains(" \(key) ") } + [line], to: Self.keysFile, group: group)
            let options = "-o ExitOnForwardFailure=yes" + (sshPort == "22" ? "" : " -p \(sshPort)")
            return (line, "ssh \(options) -R \(port):localhost:3000 \(SSHRules.user)@\(server.host)")
        }
    }

    /// Removes the user's keys for this server, if there are any.
    static func remove(_ name: String, url: String) throws(CommandFailure) {
        guard ProgramEnvironment.userIdentifier == 0, let group = FileAccess.group(ofUser: SSHRules.user) else { return }
        try FileAccess.locking(folder) { () throws(CommandFailure) in
            let all = try lines()
            let kept = all.filter { SSHRules.name(of: $0) != name || !$0.contains(" \(url) ") }
            guard kept.count < all.count else { return }
            try write(kept, to: keysFile, group: group)
            FileContents.remove(tokenFile(name))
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
