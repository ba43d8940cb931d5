// Key sets that are published over HTTP: fetched in the background, by a program of their own (the supervisor parses no HTTP), and
// kept for the keyrings of all generations. A set is fetched again when its time is over, and soon after a worker met a token
// with a key that is not in it. While that fails, the sets from before stay. A document that another one has followed is good for as
// long again: tokens that were signed with a key that left the set may be on their way.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoHelperJobs
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// All key sets of the node.
final class KeySets {
    private final class Entry {
        let url: String
        var life: Duration
        var timeout: Duration
        /// The newest first; the others until their time.
        var documents: [(bytes: [UInt8], end: Instant)] = []
        var next: Instant
        var fetch: HelperCall?
        var hasTried = false
        /// Whether a port itself uses it, not just a tenant.
        var isOfPort = false
        /// Whether only tenants from the API use it. They must not reach private addresses.
        var isPublicOnly = false
        var problem: String?
        var lastStart = Instant(nanoseconds: 0)

        init(_ url: String, _ now: Instant) {
            self.url = url
            life = .zero
            timeout = .zero
            next = now
        }
    }

    private let loop: Loop
    private let log: Logger
    private var entries: [Entry] = []
    private var waiting: [() -> Void] = []
    private var patience: CallbackTimer?
    /// The program that fetches, and the user that it becomes.
    var helper: () -> HelperProcess.Program
    /// Told when a set has changed.
    var changed: () -> Void = {}

    /// Documents of one set that are kept.
    private static let documentsMax = 4
    /// How soon a set is fetched again after it could not be, and after a token with a key that it lacks.
    private static let retryAfter = Duration.seconds(10)
    private static let unknownKeyAfter = Duration.seconds(60)
    /// How long a start or reload waits for key sets of tenants.
    private static let tenantsTime = Duration.seconds(1)

    init(_ loop: Loop, log: Logger, helper: @escaping () -> HelperProcess.Program) {
        self.loop = loop
        self.log = log
        self.helper = helper
    }

    /// The sets of the configurations, and no others.
    func want(_ configs: ServerConfig...) {
        let ports = configs.flatMap { config in
            // Of thousands of tenants, few have a key set.
            var config = config
            config.upstream.tenants = config.upstream.tenants.withKeySets
            return config.tokenPorts.map { (port: $0.port, auth: $0.auth.wrappedValue) }.filter { $0.auth.jwks.httpURL != nil }
        }
        let wanted = ports.map(\.auth.jwks)
        let ofPorts = Set(ports.filter(\.port.tenant.isEmpty).map(\.auth.jwks.endpoint))
        let tenants = ports.isEmpty ? [] : configs.flatMap(\.upstream.tenants.withKeySets)
        let ofIssuers = ports.filter { $0.port.issuer != nil }.map(\.auth.jwks.endpoint)
        let trusted = ofPorts.union(ofIssuers).union(tenants.flatMap { $0.source == .file ? $0.keySetURLs : $0.trustedKeySets })
        for entry in entries where !wanted.contains(where: { $0.endpoint == entry.url }) { entry.fetch?.cancel() }
        entries.removeAll { entry in !wanted.contains { $0.endpoint == entry.url } }
        for set in wanted {
            let entry = entries.first { $0.url == set.endpoint } ?? Entry(set.endpoint, loop.now)
            if !entries.contains(where: { $0 === entry }) { entries.append(entry) }
            entry.isOfPort = ofPorts.contains(entry.url)
            entry.isPublicOnly = !trusted.contains(entry.url)
            entry.life = set.life
            entry.timeout = set.timeLimit
        }
        tick()
    }

    /// Calls back when every set has been fetched or has failed. Doesn't wait long for the sets of tenants: a slow identity provider must only
    /// affect its own tenant.
    func whenTried(_ body: @escaping () -> Void) {
        if entries.allSatisfy(\.hasTried) { return body() }
        waiting.append(body)
        let timer = CallbackTimer(loop) { [unowned self] in
            patience = nil
            tellWaiting()
        }
        patience = timer
        timer.schedule(after: Self.tenantsTime)
    }

    private func tellWaiting() {
        guard entries.allSatisfy({ $0.hasTried || patience == nil && !$0.isOfPort }) else { return }
        let told = waiting
        waiting = []
        for body in told { body() }
    }

    /// The documents of a set, the newest first.
    func documents(_ url: String) -> [[UInt8]] { entries.first { $0.url == url }?.documents.map(\.bytes) ?? [] }

    /// The newest documents, for the program that takes this node over.
    var kept: [(url: String, bytes: [UInt8])] { entries.compactMap { entry in entry.documents.first.map { (entry.url, $0.bytes) } } }

    /// What the program before had.
    func take(_ kept: [(url: String, bytes: [UInt8])]) {
        for (url, bytes) in kept {
            let entry = Entry(url, loop.now)
            entry.documents = [(bytes, .never)]
            entry.hasTried = true
            entries.append(entry)
        }
    }

    /// A worker met a token that names a key which is not in the set.
    func keyIsMissing(_ url: String) {
        guard let entry = entries.first(where: { $0.url == url }) else { return }
        entry.next = min(entry.next, max(loop.now, entry.lastStart + Self.unknownKeyAfter))
        tick()
    }

    /// Starts what is due, and forgets what is too old.
    func tick() {
        for entry in entries {
            if entry.fetch == nil, loop.now >= entry.next { start(entry) }
            let count = entry.documents.count
            entry.documents.removeAll { $0.end <= loop.now }
            if entry.documents.count != count { changed() }
        }
    }

    private func start(_ entry: Entry) {
        entry.lastStart = loop.now
        entry.next = loop.now + min(Self.retryAfter, entry.life)
        let job = KeySetJob(url: entry.url, isPublicOnly: entry.isPublicOnly)
        do throws(SystemError) {
            entry.fetch = try HelperCall(loop, helper(), job, timeout: entry.timeout) { [unowned self] result in ended(entry, result) }
        } catch {
            ended(entry, .failure(HelperCall.Failure("\(error)")))
        }
    }

    private func ended(_ entry: Entry, _ result: Result<[UInt8], HelperCall.Failure>) {
        entry.fetch = nil
        do {
            let bytes = try result.get()
            let document = try KeyDocument(bytes.span, from: .network)
            entry.next = loop.now + entry.life
            if entry.problem != nil { log.info(.server, "a key set could be fetched again") { $0.field("url", entry.url) } }
            entry.problem = nil
            if entry.documents.first?.bytes != bytes {
                for index in entry.documents.indices { entry.documents[index].end = min(entry.documents[index].end, loop.now + entry.life) }
                entry.documents.removeAll { $0.bytes == bytes }
                entry.documents.insert((bytes, .never), at: 0)
                if entry.documents.count > Self.documentsMax { entry.documents.removeLast() }
                log.info(.server, "a key set was fetched") {
                    $0.field("url", entry.url)
                    $0.field("keys", document.keys.count)
                    if !document.skipped.isEmpty { $0.field("not_used", document.skipped.map(\.text)) }
                }
                changed()
            }
        } catch {
            let reason = (error as? KeyDocument.Problem)?.text ?? "\(error)"
            if entry.problem != reason {
                log.warn(.server, "a key set can't be fetched; keeping the previous keys") {
                    $0.field("url", entry.url)
                    $0.field("err", reason)
                }
            }
            entry.problem = reason
        }
        entry.hasTried = true
        tellWaiting()
    }
}
