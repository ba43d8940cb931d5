// A share that systemd runs: its files, and the calls of systemctl.

internal import PikoConfig
internal import PikoJSON
internal import PikoReactor
internal import PikoText

/// One unit `piko-share-NAME.service`.
struct InstalledShare {
    static let nameBytesMax = 100
    private static let folder = "/etc/systemd/system"
    private static let prefix = "piko-share-"
    private static let suffix = ".service"

    let name: String

    static func isValidName(_ name: String) -> Bool {
        guard (1...nameBytesMax).contains(name.utf8.count), !name.hasPrefix("-") else { return false }
        return name.utf8.allSatisfy { ASCII.isAlphanumeric($0, or: "-_.") }
    }

    /// Units that somebody wrote by hand are left alone.
    static var all: [InstalledShare] {
        let files = ((try? FileContents.names(in: folder)) ?? []).filter { $0.hasPrefix(prefix) && $0.hasSuffix(suffix) }
        let shares = files.map { InstalledShare(name: String($0.dropFirst(prefix.count).dropLast(suffix.count))) }
        return shares.filter { (try? FileContents.readFile($0.unitFile, bytesMax: 1 << 20))?.starts(with: ShareUnit.heading.utf8) == true }
    }

    var identifier: String { Self.prefix + name }
    var environmentFile: String { "\(Self.folder)/\(identifier).env" }
    var reportFile: String { runtimeFolder + "/report.json" }
    private var unit: String { identifier + Self.suffix }
    private var unitFile: String { "\(Self.folder)/\(unit)" }
    private var runtimeFolder: String { "/run/\(identifier)" }

    /// Nil if the share does not run, or belongs to another user.
    var report: ShareReport? {
        let bytes = FileAccess.asOwner(of: runtimeFolder) { try? FileContents.readFile(reportFile, bytesMax: 1 << 20) }
        return bytes.flatMap { JSONValue(document: $0) }.map { ShareReport($0) }
    }

    func property(_ name: String) -> String {
        let answer = Subprocess.run(["systemctl", "show", "--value", "--property", name, unit])
        return answer.succeeded ? String(answer.output.prefix { !$0.isNewline }) : "unknown"
    }

    /// The last lines that the agent wrote in its latest run, or else systemd's.
    var log: String {
        let run = property("InvocationID")
        _ = Subprocess.run(["journalctl", "--sync"])
        let query = ["journalctl", "--quiet", "--no-pager", "--output=cat", "--lines=5"]
        let own = Subprocess.run(query + ["_SYSTEMD_INVOCATION_ID=\(run)"]).output
        let text = own.isEmpty ? Subprocess.run(query + ["--unit", unit]).output : own
        return text.split(separator: "\n").map { TerminalText.safe(String($0)) }.joined(separator: "\n")
    }

    /// Whether the share is running, with these settings.
    func runs(unit text: String, environment: String) -> Bool {
        guard ShareUnit.isSameShare(Self.text(of: unitFile), text) else { return false }
        return Self.text(of: environmentFile) == environment && property("ActiveState") == "active"
    }

    /// Writes both files or none.
    func create(unit text: String, environment: String) throws(ProgramError) {
        try FileAccess.locking(Self.folder) { () throws(ProgramError) in
            try Self.refuseOtherGuards(than: StoredUnit(unit: text, environment: environment))
            guard FileAccess.isMissing(unitFile) else {
                throw ProgramError("\(name) is already installed; first run sudo piko service remove \(name), or choose another --name")
            }
            do throws(SystemError) {
                try FileContents.replace(environmentFile, with: Array(environment.utf8))
                try FileContents.replace(unitFile, with: Array(text.utf8))
                try FileAccess.share(unitFile, mode: 0o644)
            } catch {
                removeFiles()
                throw ProgramError("cannot install \(name): \(error)")
            }
        }
    }

    private static func refuseOtherGuards(than unit: StoredUnit) throws(ProgramError) {
        guard let offer = ShareOffer(unit), let twin = all.first(where: { $0.offer?.conflicts(with: offer) == true }) else { return }
        throw ProgramError(
            """
            \(twin.name) is already installed, and serves the same endpoint with other guards, so visitors could reach it through \
            either share; first run sudo piko service remove \(twin.name)
            """)
    }

    /// Whether the share gets its server from this profile.
    func uses(_ profile: Profile) -> Bool {
        let unit = stored
        var environment = unit.environment
        environment["HOME"] = HomeFolders.home(ofUser: unit.user)
        let outcome = try? CommandLineParser(Commands.agentProgram).parse(unit.words, home: HomeFolder(environment))
        guard case .run(let command)? = outcome, let own = Profile.stored(forShare: command, environment: environment) else { return false }
        func real(_ path: String) -> String { ProgramEnvironment.realPath(path) ?? path }
        return real(own.folder) == real(profile.folder)
    }

    private var offer: ShareOffer? { ShareOffer(stored) }

    private var stored: StoredUnit { StoredUnit(unit: Self.text(of: unitFile), environment: Self.text(of: environmentFile)) }

    private static func text(of file: String) -> String {
        String(decoding: (try? FileContents.readFile(file, bytesMax: 1 << 20)) ?? [], as: UTF8.self)
    }

    func start() throws(ProgramError) {
        try control("enable")
        do {
            try control("start")
        } catch {
            let lines = log
            throw lines.isEmpty ? error : ProgramError(lines)
        }
    }

    func remove() throws(ProgramError) {
        // systemd refuses to stop a unit that it could not load.
        if property("ActiveState") != "inactive" { try control("stop") }
        try? control("disable")
        try? control("reset-failed")
        removeFiles()
        _ = Subprocess.run(["systemctl", "daemon-reload"])
        guard FileAccess.isMissing(unitFile) else { throw ProgramError("cannot remove \(unitFile); remove it yourself") }
    }

    private func removeFiles() {
        FileContents.remove(environmentFile)
        FileContents.remove(unitFile)
    }

    private func control(_ verb: String) throws(ProgramError) {
        let answer = Subprocess.run(["systemctl", verb, unit])
        guard answer.succeeded else { throw ProgramError("systemctl \(verb) \(unit) failed: \(answer.output.dropLast())") }
    }
}
