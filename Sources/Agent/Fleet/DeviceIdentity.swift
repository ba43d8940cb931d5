// A device's key, grant and tokens. The key and the grant are in `state_dir`; tokens stay in memory. Nothing here needs the device's clock.

internal import Glibc
internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

/// Gets tokens for one device.
final class DeviceIdentity {
    private(set) var name = ""
    let files: DeviceFiles
    /// Makes the listeners follow a new name. Returns false while they can't.
    var renamed: () -> Bool = { true }
    /// Called when `unsaved` has become empty, or has ceased to be.
    var savedChanged: () -> Void = {}
    private let enrolmentFile: String
    private var key: DeviceKey
    private let loop: Loop
    private let logger: Logger
    private var grant: String?
    private var token: (text: String, freshUntil: Instant)?
    /// Who waits for the request that runs at each server.
    private var waiting: [ObjectIdentifier: [(ConnectError?) -> Void]] = [:]
    /// Files that could not be written. They are tried again with each new token.
    private(set) var unsaved: [String: String] = [:]
    /// The files of an identity whose key can't be read. They stay until `key` is enrolled, because the server may refuse a new device.
    private var formerFiles: Set<String> = []
    private var isRenamePending = false
    private lazy var rereader: CallbackTimer = CallbackTimer(loop) { [unowned self] in reread() }

    private static let rereadTime = Duration.seconds(5)

    init(_ config: DeviceConfig, loop: Loop, logger: Logger) throws(ConfigError) {
        let files = DeviceFiles(folder: config.stateFolder)
        self.files = files
        enrolmentFile = config.enrolmentTokenFile
        self.loop = loop
        self.logger = logger
        let stored = try Self.storedKey(files, logger)
        if case .intact(let known) = stored {
            key = known
        } else {
            let seed = Random.bytes(DeviceKey.seedBytes)
            guard let fresh = DeviceKey(seed: seed) else { preconditionFailure("a seed of another length") }
            key = fresh
            unsaved[DeviceFiles.key] = DeviceProof.encode(seed)
        }
        if case .damaged = stored { formerFiles = [DeviceFiles.key, DeviceFiles.grant] }
        try adopt(key)
        let lacksStoredGrant = unsaved.isEmpty && grant == nil && files.exists(DeviceFiles.grant)
        if lacksStoredGrant {
            logger.warn(.main, "the device's grant is damaged or unreadable; enrolling again") {
                $0.field("path", files.path(DeviceFiles.grant))
            }
        }
        if lacksStoredGrant || !formerFiles.isEmpty { rereader.schedule(after: Self.rereadTime) }
        save()
    }

    /// Takes the key with its name, and with the stored grant if that is for this key.
    private func adopt(_ key: DeviceKey) throws(ConfigError) {
        let stored = files.readGrant()
        let subject = stored.flatMap(Self.claims)?.subject.map { String(decoding: $0, as: UTF8.self) }
        if let subject, subject.hasSuffix(DeviceProof.name(prefix: "", publicKey: key.publicKey)) {
            (name, grant) = (subject, stored)
        } else {
            name = DeviceProof.name(prefix: try Self.enrolment(enrolmentFile).prefix, publicKey: key.publicKey)
        }
        self.key = key
    }

    /// Returns to the stored identity if it can be read before another is enrolled.
    private func reread() {
        // A running request is for the present key.
        if grant == nil, waiting.isEmpty, case .intact(let stored)? = try? files.readKey() { resume(stored) }
        if isRenamePending { isRenamePending = !renamed() }
        if grant == nil || isRenamePending { rereader.schedule(after: Self.rereadTime) }
    }

    private func resume(_ stored: DeviceKey) {
        let before = name
        guard (try? adopt(stored)) != nil, name != before else { return }
        unsaved = [:]
        formerFiles = []
        isRenamePending = true
        logger.info(.main, "the device's identity can be read again") { $0.field("device", name) }
    }

    private static func claims(_ token: String) -> TokenClaims? {
        let bytes = Array(token.utf8)
        return TokenRule.token(token) == nil ? try? TokenClaims.unproven(of: bytes.span) : nil
    }

    private static func enrolment(_ file: String) throws(ConfigError) -> (token: String, prefix: String) {
        let token = try SecretFile.read(file, "enrol.token_file", FileContents.readFile)
        guard let prefix = claims(token).flatMap(FleetKeys.prefix) else {
            throw ConfigError("enrol.token_file: \(file): is not an enrolment token; make one with piko fleet key")
        }
        return (token, prefix)
    }

    /// A damaged key is no error, because a device with a new name is better than one that is out of reach.
    private static func storedKey(_ files: DeviceFiles, _ logger: Logger) throws(ConfigError) -> DeviceFiles.StoredKey {
        let stored: DeviceFiles.StoredKey
        do throws(SystemError) {
            stored = try files.readKey()
        } catch {
            throw ConfigError("state_dir: cannot read the device's key: \(error); check its owner and mode")
        }
        let path = files.path(DeviceFiles.key)
        if case .missing = stored, files.exists(DeviceFiles.grant) {
            logger.error(.main, "the device's key is missing; enrolling under a new name") { $0.field("path", path) }
        }
        if case .damaged(let reason) = stored {
            logger.error(.main, "the device's key is damaged; enrolling under a new name") {
                $0.field("path", path)
                $0.field("err", reason)
                $0.field("hint", "until the server accepts the new name, the agent keeps the file and tries to read it again")
            }
        }
        return stored
    }

    private func save() {
        guard formerFiles.isEmpty || grant != nil else { return }
        do throws(SystemError) {
            // A grant without its key would only displace the former key's grant.
            for file in [DeviceFiles.key, DeviceFiles.grant] {
                guard let text = unsaved[file] else { continue }
                try write(text + "\n", to: file)
                unsaved[file] = nil
                formerFiles.remove(file)
            }
        } catch {
            logger.error(.main, "cannot save the device's identity; it may have another name after a restart") {
                $0.field("err", error.description)
                $0.field("hint", "check that state_dir is writable and has free space")
            }
        }
    }

    /// Replaces a file in the state folder.
    func write(_ text: String, to file: String) throws(SystemError) {
        let stored = files.exists(DeviceFiles.key) ? try files.readKey() : .missing
        // A volume that is mounted late brings the device's real identity, which must not be replaced.
        if case .intact(let other) = stored, other.publicKey != key.publicKey {
            throw SystemError(code: EEXIST, call: "another key has appeared at \(files.path(DeviceFiles.key)); restart the agent to use it")
        }
        if case .damaged = stored, file == DeviceFiles.key { formerFiles = [DeviceFiles.key, DeviceFiles.grant] }
        try files.write(text, to: file, keepsOld: formerFiles.contains(file))
    }

    // MARK: Tokens

    var freshToken: String? { token.flatMap { loop.now < $0.freshUntil ? $0.text : nil } }

    func discard(_ text: String) { if token?.text == text { token = nil } }

    func fetchToken(from server: ServerConnector, completion: @escaping (ConnectError?) -> Void) {
        waiting[ObjectIdentifier(server), default: []].append(completion)
        if waiting[ObjectIdentifier(server)]?.count == 1 { ask(server, showing: nil, nonce: "", triesLeft: 4) }
    }

    /// The first request has no credential and only gets a nonce.
    private func ask(_ server: ServerConnector, showing credential: String?, nonce: String, triesLeft: Int) {
        let fields = credential.map { credential in
            let (id, now) = (DeviceProof.encode(Random.bytes(12)), SystemClock.unixNanoseconds / 1_000_000_000)
            return [
                "Authorization: DPoP \(credential)",
                "DPoP: \(DeviceProof.make(key, credential: credential, nonce: nonce, id: id, now: now))",
            ]
        }
        server.post(DeviceProof.path, fields: fields ?? []) { [self] result in
            do throws(ConnectError) {
                let response = try result.get()
                let answer = JSONValue(document: response.body) ?? .null
                if response.status == 200, take(answer) { return finish(server, nil) }
                if triesLeft > 0, let nonce = answer["nonce"]?.string {
                    return ask(server, showing: try nextCredential(after: credential), nonce: nonce, triesLeft: triesLeft - 1)
                }
                // The key that signed the grant may have been retired. The enrolment token may be newer.
                if triesLeft > 0, response.status == 401, credential != nil, credential == grant, let token = ownEnrolmentToken {
                    return ask(server, showing: token, nonce: nonce, triesLeft: 0)
                }
                let reason = response.status == 404 ? "the server is too old to enrol devices, or this is not its upstream port" : nil
                let text = VisibleText.escaping(String((reason ?? answer["error"]?.string ?? "no reason given").prefix(200)))
                throw ConnectError(
                    status: response.status, text: "cannot get a token: status \(response.status): \(text)",
                    isForeign: answer["error"]?.string == nil, cause: response.statedCause)
            } catch {
                finish(server, error)
            }
        }
    }

    /// The enrolment token, if it gives this device the name that it has.
    private var ownEnrolmentToken: String? {
        guard let (token, prefix) = try? Self.enrolment(enrolmentFile) else { return nil }
        return DeviceProof.name(prefix: prefix, publicKey: key.publicKey) == name ? token : nil
    }

    private func nextCredential(after shown: String?) throws(ConnectError) -> String {
        guard let credential = shown ?? grant ?? ownEnrolmentToken else {
            throw ConnectError(status: nil, text: "enrol.token_file is gone or has another prefix; restart the agent")
        }
        return credential
    }

    private func take(_ answer: JSONValue) -> Bool {
        guard let text = answer["token"]?.string, TokenRule.token(text) == nil, let life = answer["expires_in"]?.integer else {
            return false
        }
        token = (text, loop.now + .seconds(min(max(life, 4), 31 * 86_400)) / 5)
        let wasSaved = unsaved.isEmpty
        if let fresh = answer["grant"]?.string, fresh != grant, Self.claims(fresh)?.subject == Array(name.utf8) {
            if grant == nil { logger.info(.main, "enrolled") { $0.field("device", name) } }
            grant = fresh
            unsaved[DeviceFiles.grant] = fresh
        }
        save()
        if unsaved.isEmpty != wasSaved { savedChanged() }
        return true
    }

    private func finish(_ server: ServerConnector, _ error: ConnectError?) {
        for completion in waiting.removeValue(forKey: ObjectIdentifier(server)) ?? [] { completion(error) }
    }
}
