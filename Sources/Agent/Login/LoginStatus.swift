// `piko status`. An invite has a token for sharing and one for reaching, and each goes only to its own address.

internal import Glibc
internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoJSON
internal import PikoReactor
internal import PikoText
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

/// Asks the server of a login.
struct LoginStatus {
    private let profile: Login
    private let environment: [String: String]
    /// A text that the listed names contain.
    private var filter = ""

    private init(profile: Login, environment: [String: String]) {
        self.profile = profile
        self.environment = environment
    }

    /// The text to print, and the exit status.
    static func run(_ invocation: Invocation, environment: [String: String]) throws(ProgramError) -> (String, Int32) {
        guard let profile = try Login.find(invocation.profile, environment: environment) else {
            let command = Login.command(for: invocation.profile)
            throw ProgramError("you are not logged in; run \(command), or piko server status if you operate the server")
        }
        let server = profile.server
        var status = LoginStatus(profile: profile, environment: environment)
        status.filter = invocation.arguments.first ?? ""
        if let problem = StatusFilter.problem(of: status.filter) { throw ProgramError("FILTER: \(problem)", status: 2) }
        let share = try status.rights(.agentToken, at: server.url)
        let canReach = !server.forwardURL.isEmpty && profile.files[.clientToken] != nil && share["error"] == nil
        let reach = canReach ? try status.rights(.clientToken, at: server.forwardURL) : nil
        let answer = JSONValue(fields: ["profile": .string(profile.name), "server": .string(server.url), "share": share, "reach": reach])
        let columns = invocation.listingColumns(terminal: ControllingTerminal.outputColumns)
        let isJSON = (try? invocation.diagnosisOutput()) == "json"
        let text = isJSON ? answer.documentText + "\n" : LoginStatusText.make(answer, columns: columns, filter: status.filter)
        return (text, share["error"] == nil && reach?["error"] == nil ? 0 : 1)
    }

    /// The user's endpoints as the server lists them. Empty if it can't be asked.
    static func online(profile name: String, environment: [String: String]) -> [JSONValue] {
        guard let profile = try? Login.find(name, environment: environment) else { return [] }
        let share = try? LoginStatus(profile: profile, environment: environment).rights(.agentToken, at: profile.server.url)
        return share?.items("online") ?? []
    }

    /// What the user may reach, among the names and aliases that contain `filter`.
    static func reach(filter: String, profile name: String?, environment: [String: String]) throws(ProgramError) -> JSONValue {
        guard let profile = try Login.find(name, environment: environment) else {
            throw ProgramError("you are not logged in; run \(Login.command(for: name))")
        }
        var status = LoginStatus(profile: profile, environment: environment)
        status.filter = filter
        return try status.rights(.clientToken, at: profile.server.forwardURL)
    }

    /// What the server says about one token. If it can't say, the token's own claims.
    private func rights(_ file: Profile.File, at address: String) throws(ProgramError) -> JSONValue {
        var login = LoginConfig()
        var bytes: [UInt8] = []
        do {
            login.url = try ServerURL(settingText: address)
            if let path = profile.files[file] { bytes = try FileContents.readFile(path, bytesMax: 32_800) }
        } catch {
            throw ProgramError("cannot read the login: \(error); run \(Login.command(for: profile.name)) again")
        }
        login.authorityFile = profile.files[.authorities] ?? ""
        let token = String(decoding: bytes.filter { $0 > 0x20 }, as: UTF8.self)
        let claims = try? TokenClaims.unproven(of: bytes.span)
        do throws(ProgramError) {
            let fields = token.isEmpty ? [] : ["Authorization: Bearer \(token)"]
            let target = "/_piko/v1/status" + (filter.isEmpty ? "" : "?search=" + PercentText.encode(filter))
            let request = ClientRequest(.get, login.url.pathPrefix + target, host: login.url.authority, fields: fields)
            var response = try LoginCommand.send(request, login, environment: environment)
            // A tool that logs in to many devices looks up more aliases than the server takes in one second.
            let deadline = SystemClock.now + .seconds(20)
            while response.status == 429, SystemClock.now < deadline {
                usleep(UInt32(250_000 + Random.number() % 750_000))
                response = try LoginCommand.send(request, login, environment: environment)
            }
            let body = response.body
            let answer = try? JSONValue.parse(body.span)
            if response.status == 200, let answer, answer["endpoints"]?.array != nil {
                return answer.updating(fields: ["source": .string("server")])
            }
            // A port without tokens lacks the route. The check of a login works everywhere, and explains a refusal.
            if file == .agentToken { try LoginCommand.check(login, token: token, claims: claims, environment: environment) }
            if ![400, 404, 421].contains(response.status) {
                throw ProgramError("\(address) answered \(response.status) \(answer?["error"]?.string ?? ""); ask its operator")
            }
            return Self.rights(claims, error: nil)
        } catch {
            return Self.rights(claims, error: error.description)
        }
    }

    private static func rights(_ claims: TokenClaims?, error: String?) -> JSONValue {
        let scope = claims?.claimable.scope ?? ClaimScope()
        return JSONValue(fields: [
            "user": .string(String(decoding: claims?.subject ?? [], as: UTF8.self)),
            "expiry": claims?.expiry.map { JSONValue(unsigned: $0) }, "endpoints": JSONValue(strings: claims?.endpoints?.names ?? ["*"]),
            "hosts": JSONValue(strings: scope.hosts), "ports": JSONValue(strings: scope.portTexts), "source": .string("token"),
            "error": error.map { .string($0) },
        ])
    }
}
