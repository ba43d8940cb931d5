// What updates need from outside the agent: root's key file, a service manager, and the runtime folder with the marker.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoFleet
internal import PikoReactor
internal import PikoText

/// Reads them anew at each use, so a changed key file needs no reload.
struct UpdateSurroundings {
    let folder: UpdateFolder
    let build: UpdateBuild
    private let keysPath: String
    private let markerPath: String?
    private let hasWatchdog: Bool

    private static let keysBytesMax = 16_384
    private static let keyEnd = "-----END PUBLIC KEY-----"
    #if arch(x86_64)
    private static let architecture = "amd64"
    #elseif arch(arm64)
    private static let architecture = "arm64"
    #else
    private static let architecture = "this architecture"
    #endif

    init?(state: String, _ invocation: Invocation, start: ProgramStart?, services: ServiceSettings) {
        guard let installed = ProgramVersion(start?.stored?.installedVersion ?? BuildInfo.version) else { return nil }
        folder = UpdateFolder(state: state)
        build = UpdateBuild(installed: installed, architecture: Self.architecture)
        let configuration = invocation.configPath ?? "/etc/piko/"
        keysPath = (configuration.lastIndex(of: "/").map { configuration[...$0] } ?? "") + "update-keys.pem"
        markerPath = ProgramEnvironment.variables["RUNTIME_DIRECTORY"]?.split(separator: ":").first.map { "\($0)/update" }
        hasWatchdog = services.watchdog != nil
    }

    // MARK: The marker

    var marker: UpdateMarker? {
        guard let markerPath, !FileAccess.isMissing(markerPath) else { return nil }
        return UpdateMarker(bytes: (try? FileContents.readFile(markerPath, bytesMax: 16_384)) ?? [])
    }

    func write(_ marker: UpdateMarker) throws(SystemError) {
        if let markerPath { try FileContents.replace(markerPath, with: marker.bytes, isDurable: false) }
    }

    // MARK: Facts

    func facts(isIdentitySaved: Bool) -> UpdateFacts {
        var facts = UpdateFacts(programs: folder.programs)
        var obstacles: [String] = []
        do {
            let keys = try keys()
            facts.isSigned = { update in
                let text = Array(update.text.utf8)
                return keys.contains { $0.isValid(update.signature, by: .edDSA, for: text.span) }
            }
        } catch {
            obstacles.append(error.reason)
        }
        do {
            facts.kept = try folder.readKept()
        } catch {
            // Without its serial, an old order could be replayed.
            facts.kept = SignedUpdate(text: "", signature: [])
            obstacles.append("cannot read the kept update: \(error)")
        }
        facts.obstacle = obstacles.first ?? obstacleToReturn
        if facts.obstacle == nil, !isIdentitySaved { facts.obstacle = "the device's identity is not saved; check state_dir and its disk" }
        return facts
    }

    /// Why nothing would bring the installed program back if a stored one failed.
    private var obstacleToReturn: String? {
        if System.processIdentifier == 1 { return "the agent is process 1; give the container a new image instead" }
        if !hasWatchdog { return "the agent has no watchdog; run it under systemd with the packaged unit, which sets WatchdogSec=" }
        guard markerPath == nil else { return nil }
        return "the agent has no runtime folder; its unit needs RuntimeDirectory=, which takes effect at systemctl restart piko-agent"
    }

    private func keys() throws(UpdateFailure) -> [VerificationKey] {
        let text: String
        do {
            text = String(decoding: SavedText.utf8(try FileContents.readFile(keysPath, bytesMax: Self.keysBytesMax)), as: UTF8.self)
        } catch {
            throw UpdateFailure(error.isMissingFile ? "the device takes no updates, because it has no \(keysPath)" : "\(error)")
        }
        let keys = text.pieces(between: Self.keyEnd).dropLast().compactMap { try? VerificationKey(pem: Array(($0 + Self.keyEnd).utf8)) }
        let usable = keys.filter { $0.kind == .ed25519 }
        if usable.isEmpty { throw UpdateFailure("\(keysPath) has no Ed25519 public key; make one with openssl pkey -pubout") }
        return usable
    }
}
