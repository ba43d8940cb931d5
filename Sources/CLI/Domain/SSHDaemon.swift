// Asks the system's sshd where it listens, and whether it confines invited users at each of those addresses.

internal import PikoHelpers
internal import PikoReactor

/// An sshd that is fit for invited users.
struct SSHDaemon {
    static let program = "/usr/sbin/sshd"
    /// With socket activation, as on Ubuntu 24.04, this folder is missing until the first connection. `sshd -T` needs it.
    private static let runtimeFolder = "/run/sshd"

    /// Where users should connect.
    let listener: SSHRules.Listener
    /// What applies to them there.
    let settings: [String: String]

    init(keysFile: String) throws(CommandFailure) {
        guard !FileAccess.isMissing(Self.program) else {
            throw CommandFailure("piko: --ssh-key: \(Self.program) is missing; install and start openssh-server")
        }
        if FileAccess.isMissing(Self.runtimeFolder) {
            // If this fails and sshd needs the folder, sshd says so.
            try? FileAccess.makeFolders(Self.runtimeFolder)
            try? FileAccess.share(Self.runtimeFolder, mode: 0o755)
        }
        var all: [(listener: SSHRules.Listener, settings: [String: String])] = []
        for listener in SSHRules.listeners(in: try Self.configuration(at: .usual)) {
            all.append((listener, SSHRules.settings(in: try Self.configuration(at: listener))))
        }
        // A Match block can give each address its own settings. An invited key opens only those that read our file.
        let open = all.filter { $0.settings["authorizedkeysfile"]?.split(separator: " ").contains(keysFile[...]) == true }
        let checked = open.isEmpty ? all : open
        for (listener, settings) in checked {
            let missing = SSHRules.missing(in: settings, keysFile: keysFile)
            if missing.isEmpty { continue }
            throw CommandFailure(
                """
                piko: --ssh-key: sshd does not confine the user \(SSHRules.user) on port \(listener.port), so nobody was invited. \
                It needs: \(missing.joined(separator: ", ")). Include /etc/ssh/sshd_config.d/00-piko.conf in sshd_config, before any \
                other Match block.
                """)
        }
        (listener, settings) = checked[0]
    }

    /// sshd refuses to answer if a Match block asks for a property of the connection that is not given.
    private static func configuration(at listener: SSHRules.Listener) throws(CommandFailure) -> String {
        // The address stands for any client (RFC 5737). sshd only matches it against its configuration.
        let client = "user=\(SSHRules.user),host=client.invalid,addr=192.0.2.1"
        let connection = "\(client),laddr=\(listener.address),lport=\(listener.port),rdomain=\(listener.routingDomain)"
        let (succeeded, output) = Subprocess.run([program, "-T", "-C", connection])
        guard succeeded else {
            let reason = output.split(whereSeparator: \.isNewline).suffix(3).joined(separator: "; ")
            throw CommandFailure("piko: --ssh-key: sshd -T failed: \(reason); correct sshd's configuration")
        }
        return output
    }
}
