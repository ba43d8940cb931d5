// A command changes only a server of its own release, or of the one before or after it. Any other may misread the request. Pure.

internal import PikoBase
internal import PikoHelperJobs
internal import PikoHelpers
internal import PikoText

enum ServerRelease {
    /// Commands of the control socket that change nothing, or that are the way out.
    static let commandsForAnyRelease: Set<String> = ["upgrade", "backup", "info", "report", SelfCheck.command]

    /// `version`: nil if the server states none.
    static func check(_ version: String?) throws(CommandFailure) {
        let release = version.flatMap(ReleaseNumber.init(version:)) ?? .oldest
        let found = version.map { "version " + VisibleText.escaping($0) } ?? "an early version"
        let both = "the server runs \(found), and this command has \(BuildInfo.version), so nothing has changed"
        if release < .previous {
            throw CommandFailure("\(both); upgrade the server to \(BuildInfo.previousVersion) first, or restart it with this version")
        }
        if release.value > ReleaseNumber.own.value + 1 { throw CommandFailure("\(both); use the server's own version of piko") }
    }
}
