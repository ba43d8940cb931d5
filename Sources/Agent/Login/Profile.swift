// A stored login: the folder `$XDG_CONFIG_HOME/piko/profiles/NAME`.
//
// A running agent reads its token file for each connection. So the files' names depend on the server: a new login to the same server
// renews the agent's token, and a login to another server never sends the new token to the old one.

internal import PikoConfig
internal import PikoCrypto
internal import PikoJSON
internal import PikoMemory
internal import PikoReactor
internal import PikoTelemetry

/// One profile's files.
struct Profile {
    /// The addresses in `login.json`.
    struct Server {
        var url: String
        var forwardURL: String

        fileprivate var key: String {
            GeneratedName.letters(MessageAuthentication(key: Array(url.utf8)).code(for: forwardURL.utf8Span.span).prefix(16))
        }
    }

    enum File: String, CaseIterable {
        case agentToken = "agent.token"
        case clientToken = "client.token"
        case authorities = "ca.pem"
    }

    static let defaultName = "default"

    let name: String
    let folder: String
    /// See `RunningShare`. It outlasts a logout, as the shares do.
    let sharesFolder: String

    init(_ chosen: String?, environment: [String: String]) throws(ProgramError) {
        name = chosen ?? Self.defaultName
        guard TenantRule.id(name) == nil, !name.hasPrefix(".") else {
            throw ProgramError("--profile: is not a valid name; use letters, digits, \"-\" and \"_\"", status: 2)
        }
        guard let base = UserFolder.config.path(environment) else {
            throw ProgramError("logins are stored in your home folder, which is unknown; set HOME or XDG_CONFIG_HOME")
        }
        folder = "\(base)/profiles/\(name)"
        sharesFolder = "\(base)/shares/\(name)"
    }

    /// The profile that decides where a sharing command connects, or nil.
    static func stored(forShare invocation: Invocation, environment: [String: String]) -> Profile? {
        guard [.agentStart, .agentHTTP, .agentTCP].contains(invocation.command) else { return nil }
        guard invocation.isShort || invocation.profile != nil, !namesServer(invocation) else { return nil }
        guard Login.variable(replacing: invocation.profile, environment) == nil else { return nil }
        return try? Profile(invocation.profile, environment: environment)
    }

    private static func namesServer(_ invocation: Invocation) -> Bool {
        invocation.flags.contains { ["connect.url", "connect.urls"].contains($0.name) }
    }

    /// What a command needs at its end to use this profile.
    var flag: String { name == Self.defaultName ? "" : " --profile \(name)" }

    /// Nil if the login is missing or damaged.
    var identity: LoginIdentity? {
        guard let server = try? read() else { return nil }
        let token = try? FileContents.readFile(path(.agentToken, server), bytesMax: 32_800)
        return LoginIdentity(url: server.url, token: token ?? [])
    }

    /// The profile that a token file belongs to, or nil.
    static func name(ofTokenFile path: String) -> String? {
        let parts = path.split(separator: "/").dropLast().suffix(3)
        return parts.starts(with: ["piko", "profiles"]) && parts.count == 3 ? parts.last.map(String.init) : nil
    }

    private var record: String { folder + "/login.json" }

    private func path(_ file: File, _ server: Server) -> String { "\(folder)/\(server.key).\(file.rawValue)" }

    /// Nil if the login has no such file.
    func existing(_ file: File, _ server: Server) -> String? { FileAccess.isMissing(path(file, server)) ? nil : path(file, server) }

    /// Nil if there is no such login.
    func read() throws(ProgramError) -> Server? {
        if FileAccess.isMissing(record) { return nil }
        let bytes: [UInt8]
        do throws(SystemError) {
            bytes = try FileContents.readFile(record, bytesMax: 65_536)
        } catch {
            throw ProgramError("cannot read the login: \(error)")
        }
        guard let json = try? JSONValue.parse(bytes.span), let url = json["url"]?.string else {
            throw ProgramError("\(record) is damaged; run \(Login.command(for: name)) again")
        }
        return Server(url: url, forwardURL: json["forward_url"]?.string ?? "")
    }

    /// Replaces the login. Empty files are left out.
    func write(_ server: Server, _ files: [File: [UInt8]]) throws(ProgramError) {
        var json = ByteBuffer()
        JSONValue.object([JSONMember("url", .string(server.url)), JSONMember("forward_url", .string(server.forwardURL))]).write(into: &json)
        let kept = files.filter { !$0.value.isEmpty }
        do throws(SystemError) {
            try FileAccess.makeFolders(folder)
            for (file, bytes) in kept { try FileContents.replace(path(file, server), with: bytes) }
            try FileContents.replace(record, with: [UInt8](copying: json.span) + [0x0a])
        } catch {
            throw ProgramError("cannot store the login: \(error); \(UserFolder.config.advice)")
        }
        removeFiles(except: kept.keys.map { path($0, server) } + [record])
    }

    func remove() throws(ProgramError) {
        removeFiles(except: [])
        FileContents.removeDirectory(folder)
        guard FileAccess.isMissing(folder) else { throw ProgramError("cannot remove \(folder); remove it yourself") }
    }

    private func removeFiles(except kept: [String]) {
        for name in (try? FileContents.names(in: folder)) ?? [] where !kept.contains("\(folder)/\(name)") {
            FileContents.remove("\(folder)/\(name)")
        }
    }

    /// Whether this is a diagnosis without a file or a credential of its own, and the user is logged in.
    private static func isDiagnosed(by invocation: Invocation, _ environment: [String: String]) -> Bool {
        let credentials = ["connect.token", "connect.token-file", "enrol.token-file"]
        guard invocation.path.contains("diagnose"), invocation.configPath == nil else { return false }
        guard !invocation.flags.contains(where: { credentials.contains($0.name) }) else { return false }
        if LoginVariable.text(in: environment) != nil { return true }
        return (try? Profile(nil, environment: environment)).map { !FileAccess.isMissing($0.record) } ?? false
    }

    /// Adds the login's flags to a short command, a diagnosis, or a command with `--profile`. Other commands stay as they are.
    static func apply(to invocation: Invocation, environment: [String: String]) throws(ProgramError) -> Invocation {
        guard invocation.isShort || invocation.profile != nil || isDiagnosed(by: invocation, environment) else { return invocation }
        let given = Set(invocation.flags.map(\.name))
        if namesServer(invocation) {
            guard invocation.profile != nil else { return invocation }
            throw ProgramError("--profile: can't be combined with --connect.url, because a stored token goes only to its server", status: 2)
        }
        let loginCommand = Login.command(for: invocation.profile)
        guard let login = try Login.find(invocation.profile, environment: environment) else {
            let other = invocation.profile ?? defaultName == defaultName ? ", or set \(LoginVariable.name)" : ""
            throw ProgramError("you are not logged in; run \(loginCommand), with the URL and token from piko users invite\(other)")
        }
        let server = login.server
        let isClient = [.forwardStart, .forwardTCP, .forwardCheck].contains(invocation.command)
        if isClient, server.forwardURL.isEmpty {
            let isStored = Login.variable(replacing: login.name, environment) == nil
            let advice = isStored ? "run \(loginCommand) --forward-url URL" : "add forward_url=URL to \(LoginVariable.name)"
            throw ProgramError("the login has no address for piko connect; \(advice)")
        }
        // Flags win over a configuration file, so the file can't name another server.
        var flags = isClient ? ["connect.url": server.forwardURL] : ["connect.url": server.url, "connect.urls": ""]
        if !given.contains("connect.token") {
            flags["connect.token-file"] = login.files[isClient ? .clientToken : .agentToken]
        }
        flags["connect.tls.root-cas"] = login.files[.authorities]
        var result = invocation
        result.flags += flags.filter { !given.contains($0.key) }.map { FlagValue(name: $0.key, value: $0.value) }
        return result
    }
}
