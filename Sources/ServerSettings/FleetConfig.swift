// The server's settings for a fleet of devices that enrol themselves.

import PikoConfig

/// The keys under `fleet`.
public struct FleetConfig: Equatable, Sendable {
    /// The first secret signs, and all verify. Those of `keyFiles` are put here when the files are read.
    public var keys: [String] = []
    public var keyFiles: [String] = []
    public var tokenLife = Duration.seconds(3_600)

    static let keysMax = 16

    public init() {}

    public var isEnabled: Bool { !keys.isEmpty || !keyFiles.isEmpty }

    static let settings: [Setting<FleetConfig>] = [
        Setting(
            "key_file", list: \.keyFiles, placeholder: "FILE", traits: .file, isGuard: true,
            """
            A file with the secret that enrols devices (docs/edge.md); make it with piko token key. Agents then need a token. With \
            several files, the first signs and all verify.
            """),
        Setting("key", list: \.keys, placeholder: "SECRET", isSecret: true, isGuard: true, "The secrets themselves, instead of key_file."),
        Setting(
            "token_ttl", \.tokenLife, check: { $0 >= .seconds(5) && $0 <= .seconds(30 * 86_400) ? nil : "must be between 5s and 720h" },
            "How long a device's token is valid. Devices renew it after a third of this time."),
    ]

    mutating func readFiles<Failure: Error>(_ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]) throws(ConfigError) {
        if keyFiles.isEmpty { return }
        guard keys.isEmpty else { throw ConfigError("fleet.key_file: fleet.key is set, too") }
        for file in keyFiles { keys.append(try SecretFile.read(file, "fleet.key_file", read)) }
    }

    func validate(stateFolder: String) throws(ConfigError) {
        guard isEnabled else { return }
        let key = keyFiles.isEmpty ? "fleet.key" : "fleet.key_file"
        if stateFolder.isEmpty { throw ConfigError("\(key): needs server.state_dir, which keeps the list of devices") }
        if keys.count > Self.keysMax { throw ConfigError("\(key): has more than \(Self.keysMax) keys; remove the oldest") }
        for secret in keys {
            if let problem = SecretStrength.problem(of: secret) { throw ConfigError("\(key): \(problem); \(SecretStrength.hint)") }
        }
    }
}
