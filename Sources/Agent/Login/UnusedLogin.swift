// `piko agent start` uses a login only with `--profile`. This notices a user who has probably forgotten that flag.

import PikoConfig

enum UnusedLogin {
    /// Nil unless the user is logged in, and the agent has neither a server nor a credential of its own.
    static func hint(_ invocation: Invocation, _ config: AgentConfig, environment: [String: String]) -> String? {
        let usual = AgentConfig().connect
        guard invocation.configPath != nil, invocation.profile == nil else { return nil }
        guard config.connect.servers == usual.servers, config.connect.token == usual.token else { return nil }
        guard let login = try? Login.find(nil, environment: environment), login.server.url != usual.url.settingText else { return nil }
        return "add --profile default to connect to \(login.server.url) instead of \(usual.url.settingText)"
    }
}
