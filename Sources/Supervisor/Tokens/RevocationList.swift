// The list of revoked tokens (`server.revoked_tokens_file`): looked at every second, and told to the workers when it has changed. While the file
// can't be read, the last good list stays in effect. A copy in `server.state_dir` keeps it over a restart.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The list in effect.
struct RevocationList {
    fileprivate let path: String
    private(set) var entries: [Revocation]
    private var tokens: [RevokedToken]
    /// What the cluster's records revoke.
    fileprivate var recorded: [Revocation: [RevokedToken]] = [:]
    fileprivate var stamp: FileStamp?
    /// The text of the last good file.
    fileprivate var copy: [UInt8]?
    /// Whether running workers may have another list: those that an upgrade took over, or all after a reload read the file first.
    fileprivate var isUntold = true
    /// What was wrong with the file when it was read last; nil: nothing.
    private(set) var problem: String?
    /// In seconds since 1970.
    fileprivate var problemSince: UInt64 = 0

    /// How often the file is looked at.
    static let refreshEvery = Duration.seconds(1)

    /// At a start: uses the copy if the file was rejected. Without a copy, only an empty file lets the server start.
    static func restore(into config: inout ServerConfig) throws(ConfigError) {
        guard let index = config.tolerated.firstIndex(where: { $0.key == RevocationFile.key }), !config.server.revokedTokensFile.isEmpty
        else { return }
        let copy = StateFile.peek(.revocations, config).map { ConfigFile(name: StateFormat.revocations.name, bytes: $0) }
        if let copy, let last = try? RevocationFile.parse(copy) {
            config.revocations = last
            config.tolerated[index].message += " (using the last good list from server.state_dir)"
        } else if config.tolerated[index].isEmptyGuard {
            config.tolerated[index].message += " (no token is revoked, because server.state_dir has no earlier list)"
        } else {
            throw ConfigError(config.tolerated[index].message)
        }
    }

    /// The list that was read with the configuration.
    init(_ config: ServerConfig, recorded: [Revocation: [RevokedToken]] = [:]) {
        self.recorded = recorded
        path = config.server.revokedTokensFile
        entries = config.revocations
        tokens = config.revocations.flatMap(RevokedToken.all)
    }

    /// Whether the entries are those of the file's present version.
    var isRead: Bool { copy != nil && problem == nil }

    /// Whether there may be something to tell.
    var isUsed: Bool { !path.isEmpty }

    /// The list for workers with that configuration: this one is newer than what was read with it, if it is of the same file.
    func messages(for config: ServerConfig) -> [ControlMessage] {
        isOf(config) ? messages : RevocationList(config, recorded: recorded).messages
    }

    /// Replaces the list that workers have.
    var messages: [ControlMessage] {
        let tokens = tokens + recorded.values.joined()
        let starts = stride(from: 0, to: max(tokens.count, 1), by: ControlLimits.revokedMax)
        return starts.map { start in
            let end = min(start + ControlLimits.revokedMax, tokens.count)
            return .revoked(Array(tokens[start..<end]), last: end == tokens.count)
        }
    }

    /// Whether the configuration names the same file.
    func isOf(_ config: ServerConfig) -> Bool { config.server.revokedTokensFile == path }

    /// Takes the list that was read with a configuration, if it is of the same file.
    mutating func take(_ config: ServerConfig) {
        if isOf(config), !config.revocations.isEmpty, take(entries: config.revocations) { isUntold = true }
    }

    /// Returns whether the workers need the new list. They know of added entries that the records have too.
    private mutating func take(entries fresh: [Revocation]) -> Bool {
        let before = exchange(&entries, with: fresh)
        guard fresh.starts(with: before) else {
            tokens = fresh.flatMap(RevokedToken.all)
            return true
        }
        let added = fresh.dropFirst(before.count)
        tokens += added.flatMap(RevokedToken.all)
        return added.contains { recorded[$0] == nil }
    }

    /// Takes a new version of the file. Returns whether the workers need the new list.
    mutating func take(_ file: FileCopy, _ log: Logger) -> Bool {
        let now = file.stamp
        if now == stamp, now != nil { return false }
        stamp = nil
        do throws(ConfigError) {
            let bytes: [UInt8]
            do throws(SystemError) {
                bytes = try file.contents()
            } catch {
                throw ConfigError("\(error)")
            }
            // What is wrong with the content stays wrong until the file changes.
            stamp = now
            guard let entries = try RevocationFile.parse(ConfigFile(name: path, bytes: bytes)) else {
                throw RevocationFile.blank(path)
            }
            copy = RevocationFile.withoutEmptyList(SavedText.utf8(bytes))
            if problem != nil { log.info(.server, "the list of revoked tokens can be read again") }
            problem = nil
            guard entries != self.entries else { return false }
            log.info(.server, "the list of revoked tokens has changed") { $0.field("tokens", entries.count) }
            return take(entries: entries)
        } catch {
            if problem != error.message {
                log.error(.server, "the list of revoked tokens can't be read; the last good one stays in effect") {
                    $0.field("err", error.message)
                }
            }
            if problem == nil { problemSince = StateFolder.now }
            problem = error.message
            return false
        }
    }
}

extension RevokedToken {
    fileprivate static func all(for revocation: Revocation) -> [RevokedToken] {
        let value = Array(revocation.value.utf8)
        let digests = revocation.part == .id ? [TokenDigest.id(value)] : TokenDigest.sought(subject: value)
        return digests.map { RevokedToken(mark: $0, tenant: revocation.tenant) }
    }
}

/// Keeps the list up to date and sends it to the workers.
final class RevocationWatcher {
    private let loop: Loop
    private let log: Logger
    private let lifecycle: Lifecycle
    private let processes: ProcessTable
    private let copy: StateFile
    private(set) var list: RevocationList
    private var timer: CallbackTimer?
    private let disk: Disk
    private let watch: FileWatch
    /// Called after each new version of the file, good or bad.
    var fileWasRead: () -> Void = {}

    init(_ parts: NodeParts, lifecycle: Lifecycle, processes: ProcessTable) {
        loop = parts.loop
        log = parts.log
        disk = parts.disk
        watch = FileWatch(disk, bytesMax: RevocationFile.bytesMax)
        copy = StateFile(.revocations, in: parts.state)
        self.lifecycle = lifecycle
        self.processes = processes
        list = RevocationList(lifecycle.setup.config)
    }

    /// Looks at the file every second, if there is one.
    func start() {
        guard list.isUsed else { return timer = nil }
        timer = CallbackTimer(loop) { [unowned self] in
            publish()
            look(then: publish)
            timer?.schedule(after: RevocationList.refreshEvery)
        }
        // Right after an upgrade, the file has not been read yet.
        if disk.mayWait { look {} }
        timer?.schedule(after: .zero)
    }

    private func look(then changed: @escaping () -> Void) {
        watch.look(at: list.isUsed ? [list.path] : []) { [unowned self] snapshot in
            if let file = snapshot.files[list.path], list.take(file, log) { list.isUntold = true }
            fileWasRead()
            changed()
        }
    }

    private func publish() {
        guard !lifecycle.isFrozen else { return }
        if list.isUntold { tellWorkers() }
        copy.keep(list.copy)
    }

    func stop() { timer?.cancel() }

    /// Set while the file is invalid, unless the start has listed the same mistake.
    var problem: Problem? {
        guard let reason = list.problem else { return nil }
        let mistake = "\(RevocationFile.key): \(reason)"
        if lifecycle.setup.config.tolerated.contains(where: { $0.message.hasPrefix(mistake) }) { return nil }
        let text = "\(mistake) (new entries revoke nothing until you fix the file)"
        return Problem(.configuration, .critical, since: list.problemSince, text)
    }

    /// Takes the list that a reload has just read.
    func take(_ config: ServerConfig) {
        list.take(config)
        watch.reset()
    }

    /// Takes revocations that have been added to the records, or withdrawn.
    func record(_ entries: Set<Revocation>, isRevoked: (Revocation) -> Bool) {
        if entries.isEmpty { return }
        for entry in entries { list.recorded[entry] = isRevoked(entry) ? RevokedToken.all(for: entry) : nil }
        // Right after an upgrade, the file has not been read yet.
        if disk.mayWait { look {} }
        // A withdrawal often comes from a change of the file.
        if !entries.allSatisfy(isRevoked) { look(then: publish) }
        let links = processes.workers.map(\.link).filter(\.hasGreeted)
        guard !list.isUntold, entries.allSatisfy(isRevoked) else { return tellWorkers() }
        FeatureUpdate.users(entries.flatMap { list.recorded[$0] ?? [] }.map { UserUpdate.revoked($0).text }).send(to: links)
    }

    /// Switches to the list of another configuration.
    func follow(_ config: ServerConfig) {
        if list.isOf(config) { return }
        list = RevocationList(config, recorded: list.recorded)
        watch.reset()
        tellWorkers()
        look(then: publish)
        start()
    }

    private func tellWorkers() {
        list.isUntold = false
        for process in processes.workers where process.link.hasGreeted {
            for message in list.messages { process.link.send(message) }
        }
    }
}
