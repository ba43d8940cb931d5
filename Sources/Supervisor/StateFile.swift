// A file in `server.state_dir` that records a decision for the next start.

import PikoConfig
import PikoReactor
import PikoTelemetry

/// Keeps one such file up to date. Without a state folder it does nothing.
struct StateFile {
    private let name: String
    /// What the file should hold; nil: not known yet.
    var contents: [UInt8]? { didSet { if contents != oldValue { savedAt = nil } } }
    private var savedAt: String?
    private var hasFailed = false

    private static let bytesMax = 64 << 20

    init(_ name: String) { self.name = name }

    private func path(_ config: ServerConfig) -> String? {
        let folder = config.stateFolder
        return folder.isEmpty ? nil : "\(folder)/\(name)"
    }

    /// What is on disk; nil if there is no readable file.
    func read(_ config: ServerConfig) -> [UInt8]? { path(config).flatMap { try? FileContents.readFile($0, bytesMax: Self.bytesMax) } }

    /// Writes `contents` unless the disk has them. A failure is logged once, and the next call tries again.
    mutating func save(_ config: ServerConfig, log: Logger) {
        guard let contents, let path = path(config), path != savedAt else { return }
        do throws(SystemError) {
            if read(config) != contents { try FileContents.replace(path, with: contents) }
            savedAt = path
            hasFailed = false
        } catch {
            guard !hasFailed else { return }
            hasFailed = true
            log.error(.server, "cannot save state for the next start") {
                $0.field("err", error.description)
                $0.field("hint", "check that server.state_dir exists, is writable and has free space")
            }
        }
    }
}
