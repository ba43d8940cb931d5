// The keys and tokens of ssh users in a backup. They lie outside the state folder, and belong to root.

import PikoHelpers
import PikoReactor

/// Copies the folder of `SSHAccess`.
enum SSHBackup {
    private static let folder = String(SSHAccess.keysFile.dropLast("/authorized_keys".count))

    /// Empty if the machine's ssh users belong to another server.
    static func read(domain: String) throws(SystemError) -> [String: [UInt8]] {
        guard !domain.isEmpty, !FileAccess.isMissing(folder) else { return [:] }
        return try FileAccess.locking(folder) { () throws(SystemError) in
            var files: [String: [UInt8]] = [:]
            for name in try FileContents.names(in: folder) where BackupArchive.isSafe(name) {
                files[name] = try FileContents.readFile("\(folder)/\(name)", bytesMax: 1 << 24)
            }
            let words = String(decoding: files["authorized_keys"] ?? [], as: UTF8.self).split { " /:".contains($0) }
            return words.contains { $0.hasSuffix(domain) } ? files : [:]
        }
    }

    /// Runs `body` with the files in place, and removes them if it fails.
    static func restoring(_ files: [String: [UInt8]], _ body: () throws(CommandFailure) -> String) throws(CommandFailure) -> String {
        if files.isEmpty { return try body() }
        guard ProgramEnvironment.userIdentifier == 0, let group = FileAccess.group(ofUser: SSHRules.user),
            (try? SSHDaemon(keysFile: SSHAccess.keysFile)) != nil
        else {
            throw CommandFailure(
                """
                piko: the backup has ssh users. They need root, the Debian packages, and an openssh-server that includes \
                /etc/ssh/sshd_config.d/00-piko.conf. To restore without them, add --without-ssh.
                """)
        }
        guard (try? FileContents.names(in: folder))?.isEmpty ?? true else {
            throw CommandFailure("piko: this machine already has ssh users; move \(folder) away, or keep them with --without-ssh")
        }
        var isKept = false
        defer {
            for name in files.keys where !isKept { FileContents.remove("\(folder)/\(name)") }
            FileContents.removeDirectory(folder)
        }
        do throws(SystemError) {
            try FileAccess.makeFolders(folder)
            try FileAccess.share(folder, mode: 0o750, group: group)
            for (name, bytes) in files {
                try FileContents.replace("\(folder)/\(name)", with: bytes)
                try FileAccess.share("\(folder)/\(name)", mode: 0o640, group: group)
            }
        } catch {
            throw CommandFailure("piko: cannot restore the ssh users: \(error)")
        }
        let text = try body()
        isKept = true
        return text
    }
}
