// Gives each endpoint its secret link, and keeps the links' files. The log names the file and never the key.

internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoReactor
internal import PikoTelemetry

/// The links of one agent.
final class SecretLinks {
    private struct Entry {
        weak var gate: LinkGate?
    }

    /// In seconds. A smaller difference may come from rounding.
    private static let clockStepMin: UInt64 = 5

    private let context: ProgramContext
    private let folder: String?
    /// By the link's ID. Listeners of one endpoint share a gate, also while one replaces another.
    private var entries: [String: Entry] = [:]

    init(_ context: ProgramContext, environment: [String: String]) {
        self.context = context
        let ofService = environment["STATE_DIRECTORY"]?.split(separator: ":").first.map(String.init)
        folder = (ofService ?? UserFolder.state.path(environment)).map { $0 + "/links" }
    }

    /// Nil if the listener has no secret link. If several listeners serve its endpoint, the shortest lifetime counts.
    func gate(for listener: ListenerConfig, in config: AgentConfig) -> LinkGate? {
        guard let own = listener.rules.secretLink.value else { return nil }
        let endpoint = listener.endpointID
        let lifetime = config.listeners.reduce(own) { $1.endpointID == endpoint ? min($0, $1.rules.secretLink.value ?? $0) : $0 }
        let seconds = UInt64(clamping: lifetime.components.seconds)
        // A server sees the keys that pass through it, so each server gets its own.
        let place = config.connect.servers.map(\.settingText).sorted() + [config.connect.token.tenantID, endpoint]
        let id = GeneratedName.letters(SHA256.hash(place.joined(separator: "\n")).prefix(16))
        let known = entries[id]?.gate
        if let known, known.link.seconds == seconds { return known }
        let stored = file(id).flatMap(read).flatMap { $0.seconds == seconds && $0.isDated && !$0.hasEnded ? $0 : nil }
        let link = stored ?? SecretLink(seconds: seconds)
        let gate = known ?? LinkGate(link, id: id, loop: context.loop)
        gate.link = link
        gate.clockWasSet = { [weak self, unowned gate, start = SystemClock.now] in self?.date(gate, madeAt: stored == nil ? start : nil) }
        entries = entries.filter { $0.value.gate != nil }
        entries[id] = Entry(gate: gate)
        if stored == nil { save(gate, address: "") }
        context.logger.info(.main, "secret link") {
            $0.field("endpoint-id", endpoint)
            $0.field("file", file(id) ?? "")
            $0.field("until", Timestamp.text(unixSeconds: link.end))
        }
        return gate
    }

    private func read(_ file: String) -> SecretLink? {
        if let link = SecretLink(file: file) { return link }
        if FileStamp(of: file) != nil {
            let kept = FileContents.keepDamaged(file)
            context.logger.warn(.main, "the secret link's file is damaged or unreadable; share the new link") { $0.field("kept_as", kept) }
        }
        return nil
    }

    /// Corrects what the start decided by a wrong clock. `madeAt` is nil for a stored link.
    private func date(_ gate: LinkGate, madeAt: Instant?) {
        let seconds = gate.link.seconds
        if let madeAt {
            let age = UInt64(clamping: (SystemClock.now - madeAt).components.seconds)
            let end = SecretLink.now + seconds - age
            guard max(end, gate.link.end) - min(end, gate.link.end) > Self.clockStepMin else { return }
            gate.link.end = end
        } else {
            guard gate.link.hasEnded else { return }
            gate.link = SecretLink(seconds: seconds)
        }
        save(gate, address: gate.address)
    }

    /// A link that can't be saved still guards its service.
    func save(_ gate: LinkGate, address: String) {
        gate.address = address
        guard let folder, let file = file(gate.id) else { return warn("the home folder is unknown") }
        do throws(SystemError) {
            try FileAccess.makeFolders(folder)
            try gate.link.save(to: file, address: address)
        } catch {
            warn(error.description)
        }
    }

    private func file(_ id: String) -> String? { folder.map { "\($0)/\(id).json" } }

    private func warn(_ reason: String) {
        context.logger.warn(.main, "cannot save the secret link, so it ends with this agent") {
            $0.field("err", reason)
            $0.field("hint", UserFolder.state.advice)
        }
    }
}
