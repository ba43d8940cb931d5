// The login that a command uses: a stored profile, or PIKO_LOGIN in place of the default one.

internal import PikoConfig
internal import PikoCrypto
internal import PikoReactor

/// A server, and the files with its credentials.
struct Login {
    private static let memoryFolder = "/proc/self/fd/"

    let name: String
    let server: Profile.Server
    private(set) var files: [Profile.File: String] = [:]

    /// Nil if there is no such login.
    static func find(_ chosen: String?, environment: [String: String]) throws(ProgramError) -> Login? {
        if let text = variable(replacing: chosen, environment) { return try Login(variable: text) }
        let profile = try Profile(chosen, environment: environment)
        return try profile.read().map { Login(profile, $0) }
    }

    /// The value of PIKO_LOGIN, if it is used in place of this profile.
    static func variable(replacing chosen: String?, _ environment: [String: String]) -> String? {
        chosen == nil || chosen == Profile.defaultName ? LoginVariable.text(in: environment) : nil
    }

    /// The login that a token file belongs to, or nil.
    static func name(ofTokenFile path: String) -> String? {
        if path.hasPrefix(memoryFolder), LoginVariable.text(in: ProgramEnvironment.variables) != nil { return Profile.defaultName }
        return Profile.name(ofTokenFile: path)
    }

    /// The command that stores a login.
    static func command(for chosen: String?) -> String {
        guard let chosen, chosen != Profile.defaultName else { return "piko login URL" }
        return "piko login URL --profile \(chosen)"
    }

    private init(_ profile: Profile, _ server: Profile.Server) {
        name = profile.name
        self.server = server
        for file in Profile.File.allCases { files[file] = profile.existing(file, server) }
    }

    /// The files are in memory until the process ends. So both kinds of login set the same flags, and this one needs no disk.
    private init(variable text: String) throws(ProgramError) {
        let login: LoginVariable
        do throws(ConfigError) {
            login = try LoginVariable(text: text)
            try Self.check(login)
        } catch {
            throw ProgramError(error.message)
        }
        name = Profile.defaultName
        server = Profile.Server(url: login.url.settingText, forwardURL: login.forwardURL?.settingText ?? "")
        let contents: [Profile.File: String] = [
            .agentToken: login.token.agent, .clientToken: login.token.client, .authorities: login.authorities,
        ]
        do throws(SystemError) {
            for (file, text) in contents where !text.isEmpty {
                let descriptor = try MemoryFile.make(name: file.rawValue, holding: text.utf8Span.span).take()
                files[file] = Self.memoryFolder + String(descriptor)
            }
        } catch {
            throw ProgramError("\(LoginVariable.name): cannot keep the login in memory: \(error); use piko login instead")
        }
    }

    private static func check(_ login: LoginVariable) throws(ConfigError) {
        if let invite = Invite(token: login.token.agent), !login.token.client.isEmpty, !invite.isCompleted(by: login.token.client) {
            throw LoginVariable.error("the token is cut short or damaged")
        }
        if login.authorities.isEmpty { return }
        let trust = TLSClientFiles(setting: LoginVariable.name, rootAuthorities: "ca")
        let material = try? trust.read { _, _ in Array(login.authorities.utf8) }
        if material == nil { throw LoginVariable.error("ca is not a certificate in PEM format") }
    }
}
