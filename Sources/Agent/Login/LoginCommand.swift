// `piko login` and `piko logout`.

internal import PikoAuthentication
internal import PikoBase
internal import PikoConfig
internal import PikoCrypto
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry
internal import PikoText
internal import PikoTransport
internal import PikoTunnels
internal import PikoWire

/// Checks and stores a login. Each function returns the text to print.
enum LoginCommand {
    /// A server may hold the first handshake while it orders its certificate.
    private static let timeMax = Duration.seconds(20)

    static func logOut(_ invocation: Invocation, environment: [String: String]) throws(ProgramError) -> String {
        let profile = try Profile(invocation.profile, environment: environment)
        let warning = variableWarning(profile, environment).map { $0 + "\n" } ?? ""
        if FileAccess.isMissing(profile.folder) { return "There is no login named \(profile.name).\n" + warning }
        try profile.remove()
        return "Removed the login \(profile.name).\n" + warning
    }

    private static func variableWarning(_ profile: Profile, _ environment: [String: String]) -> String? {
        guard Login.variable(replacing: profile.name, environment) != nil else { return nil }
        return "Warning: commands use the login in \(LoginVariable.name) until you unset that variable."
    }

    static func logIn(_ invocation: Invocation, environment: [String: String]) throws(ProgramError) -> String {
        let profile = try Profile(invocation.profile, environment: environment)
        let config: LoginConfig
        var authorities: [UInt8] = []
        do {
            config = try LoginConfig(invocation, file: nil, environment: environment)
        } catch {
            throw ProgramError(error.message, status: 2)
        }
        do throws(SystemError) {
            if !config.authorityFile.isEmpty { authorities = try FileContents.readFile(config.authorityFile, bytesMax: 1_048_576) }
        } catch {
            throw ProgramError("--ca: \(error); ask the server's operator for a copy that you can read")
        }
        guard let text = config.token.isEmpty ? Console.readSecret(prompt: "Token: ", bytesMax: 32_800) : config.token else {
            throw ProgramError(Console.hiddenPromptAdvice)
        }
        guard let token = InviteToken(text: text) else {
            throw ProgramError("this is not a token; copy the whole word after --token from the output of piko users invite")
        }
        let invite = Invite(token: token.agent)
        if let invite, text.contains("~"), !invite.isCompleted(by: token.client) {
            throw ProgramError("the token is cut short or damaged; copy all of it again, without line breaks")
        }
        let bytes = Array(token.agent.utf8)
        let claims = try? TokenClaims.unproven(of: bytes.span)
        let names = claims?.endpoints?.names ?? []
        try check(config, token: token.agent, claims: claims, environment: environment)
        let server = Profile.Server(url: config.url.settingText, forwardURL: config.forwardURL)
        let identity = LoginIdentity(url: server.url, token: bytes)
        let change = LoginChange(profile: profile, old: profile.identity, new: identity, shares: shares(using: profile))
        if let refusal = change.refusal { throw ProgramError(refusal.map { TerminalText.safe($0) }.joined(separator: "\n")) }
        try profile.write(server, [.agentToken: bytes, .clientToken: Array(token.client.utf8), .authorities: authorities])
        let end = claims?.expiry.map { " until " + Timestamp.text(unixSeconds: $0).prefix(10) } ?? ""
        var lines = ["Logged in to \(identity)\(end)."]
        if let note = change.note { lines.append(note) }
        if !config.url.isSecure { lines.append("Warning: with http://, anyone on the network path can read your token.") }
        if invite != nil, token.client.isEmpty {
            lines.append("Warning: the token has no part for piko connect. If your invite has a \"~\", log in again with all of it.")
        }
        if let warning = variableWarning(profile, environment) { lines.append(warning) }
        if !names.isEmpty { lines.append("Your endpoints: \(names.prefix(5).joined(separator: ", "))\(names.count > 5 ? ", ..." : "")") }
        lines.append("Share a service: piko http 3000" + profile.flag)
        return lines.map { TerminalText.safe($0) + "\n" }.joined()
    }

    private static func shares(using profile: Profile) -> [String] {
        let installed = InstalledShare.all.filter { $0.uses(profile) }
        return installed.map { "\($0.name) (installed)" } + RunningShare.all(using: profile)
    }

    /// Asks for a tunnel without the WebSocket headers. A server checks the token first and then refuses, so no endpoint is registered.
    static func check(_ login: LoginConfig, token: String, claims: TokenClaims?, environment: [String: String]) throws(ProgramError) {
        let endpoint = TrialUpgrade.endpoint(permittedBy: claims)
        let path = "\(login.url.pathPrefix)/piko/v1/upstream/\(PercentText.encode(endpoint))"
        let fields = ["User-Agent: piko-login"] + (token.isEmpty ? [] : ["Authorization: Bearer \(token)"])
        let request = ClientRequest(.get, path, host: login.url.authority, fields: fields)
        let response = try send(request, login, environment: environment)
        let body = response.body
        let message = TerminalText.safe(String(((try? JSONValue.parse(body.span))?["error"]?.string ?? "").prefix(200)))
        let url = login.url.settingText
        let text = String(decoding: response.headBytes + body, as: UTF8.self).lowercased()
        if response.status == 401 {
            let isRevoked = ConnectError(status: response.status, text: text, cause: response.statedCause).isRevoked
            if isRevoked || message == "expired token" {
                let reason = isRevoked ? "it is revoked" : message
                throw ProgramError("\(url) refused the token (\(reason)); ask its operator for a new one from piko users invite")
            }
            let reason = token.isEmpty ? "needs a token" : "refused the token (\(message))"
            let mayBeTenant = claims != nil && Invite(token: token) == nil
            let other = mayBeTenant ? ". A tenant's token needs no login; give it to piko agent, with --connect.tenant-id" : ""
            throw ProgramError("\(url) \(reason); ask its operator for one from piko users invite, and copy all of it\(other)")
        }
        // The original Piko names the WebSocket version in a header, and says nothing else.
        if [400, 426].contains(response.status), text.contains("websocket") { return }
        let hint = UpgradeHints.hint(.upstream, status: response.status, message: message) ?? "check the URL"
        throw ProgramError("\(url) does not take agents: it answered \(response.status)\(message.isEmpty ? "" : " \(message)"); \(hint)")
    }

    static func send(_ request: ClientRequest, _ login: LoginConfig, environment: [String: String]) throws(ProgramError)
        -> ClientResponse
    {
        let url = login.url
        var config = AgentConfig()
        (config.connect.url, config.connect.tls.rootAuthorities) = (url, login.authorityFile)
        let credentials: AgentCredentials
        let proxy: NamedProxy?
        do throws(ConfigError) {
            credentials = try AgentCredentials(reading: config, environment: ProxyEnvironment(environment))
            proxy = try credentials.routes[0].proxy()
        } catch {
            throw ProgramError(error.message)
        }
        do throws(RequestFailure) {
            return try BlockingClient(within: timeMax, bytesMax: 65_536).send(request, to: url, tls: credentials.server, through: proxy)
        } catch {
            let hint = if case .dial(let cause) = error { advice(for: cause, url) } else { "check the URL" }
            throw ProgramError("\(Hints.loginFailure)\(url.settingText): \(error); \(hint)")
        }
    }

    private static func advice(for error: DialError, _ url: ServerURL) -> String {
        let variable = ProxyEnvironment.variable(for: url)
        // A network that requires a proxy often resolves no outside names either.
        let useProxy = "if your network requires a proxy, set \(variable)"
        return switch error {
        case .unresolved: "check the name, and that it has a DNS record; \(useProxy)"
        case .insecure(let reason) where TLSAdvice.hasUnknownIssuer(reason):
            "\(TLSAdvice.inspection); if the server has its own CA, pass --ca FILE"
        case .insecure: "if the server has its own CA, pass --ca FILE; otherwise its log says why it has no certificate for \(url.host)"
        case .proxy: "check \(variable)"
        case .failed, .timedOut, .refused: "check that the server runs, and that its firewall lets port \(url.port) through; \(useProxy)"
        }
    }
}
