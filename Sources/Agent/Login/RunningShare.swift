// Tells `piko login` which shares run with a profile. Each share locks an empty file `PID.RANDOM.NAME` in the profile's `sharesFolder`.
// The kernel releases the lock however the share ends. The Python client uses the same files.

internal import Glibc
internal import PikoConfig
internal import PikoReactor
internal import PikoText

/// This process's file.
struct RunningShare {
    private static let nameBytesMax = 64

    private let path: String
    private let lock: FileLock

    /// Nil unless the command shares something with a stored login. A share also runs if its file can't be written.
    init?(_ invocation: Invocation, environment: [String: String]) {
        guard let profile = Profile.stored(forShare: invocation, environment: environment) else { return nil }
        // Root must not leave folders of its own in another user's home.
        guard FileAccess.owner(of: profile.folder) == ProgramEnvironment.userIdentifier else { return nil }
        let folder = profile.sharesFolder
        try? FileAccess.makeFolders(folder)
        _ = Self.all(using: profile)

        let subject = invocation.arguments.first ?? invocation.configPath ?? ""
        let name = PercentText.encode(String(decoding: subject.utf8.prefix(Self.nameBytesMax), as: UTF8.self))
        let file = "\(getpid()).\(UInt32.random(in: 0...UInt32.max)).\(name)"
        // The file is hidden until it is locked, or another process could remove it as a leftover.
        let hidden = "\(folder)/.\(file)"
        guard let lock = try? FileLock(hidden) else { return nil }
        self.lock = lock
        path = "\(folder)/\(file)"
        FileContents.move(hidden, to: path)
    }

    func end() { withExtendedLifetime(lock) { FileContents.remove(path) } }

    /// Describes the shares that run, and removes the files of those that were killed.
    static func all(using profile: Profile) -> [String] {
        var shares: [String] = []
        for file in (try? FileContents.names(in: profile.sharesFolder)) ?? [] where !file.hasPrefix(".") {
            let parts = file.split(separator: ".", maxSplits: 2)
            guard parts.count == 3 else { continue }
            let path = "\(profile.sharesFolder)/\(file)"
            if (try? FileLock(path)) == nil {
                shares.append("\(PercentText.decode(String(parts[2])) ?? "a share") (process \(parts[0]))")
            } else {
                FileContents.remove(path)
            }
        }
        return shares
    }
}
