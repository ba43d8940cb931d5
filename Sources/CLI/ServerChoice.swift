// Which server an operator's command asks, and with which credential. Every such command decides that here.

import PikoConfig
import PikoHelpers
import PikoReactor
import PikoServerSettings
import PikoText

enum ServerChoice {
    static let keyVariable = "PIKO_ADMIN_KEY"
    static let tokenVariable = "PIKO_TOKEN"

    /// Completes the flags with a control socket or a credential.
    static func resolve(_ given: StatusConfig, _ invocation: Invocation) throws(CommandFailure) -> StatusConfig {
        let namesURL = invocation.flags.contains { $0.name == "server.url" }
        return try resolve(given, namesURL: namesURL, environment: ProgramEnvironment.variables, openSocket: ControlCommand.openSocket)
    }

    /// `openSocket` finds the control socket on this machine, if the command may use it.
    static func resolve(_ given: StatusConfig, namesURL: Bool, environment: [String: String], openSocket: () -> String?)
        throws(CommandFailure) -> StatusConfig
    {
        var config = given
        if config.controlSocket != nil {
            if namesURL { throw CommandFailure("piko: --server.url can't be combined with --server.control-socket") }
            return config
        }
        if config.token.isEmpty, namesURL { config.token = try credential(keyVariable, in: environment) }
        if config.token.isEmpty { config.token = try credential(tokenVariable, in: environment) }
        if namesURL { return config }
        // Any user of this machine may listen on the default port.
        if config.token.hasPrefix(AdminKeyText.prefix) {
            throw CommandFailure("piko: an admin key goes only to a server that you name; add --server.url")
        }
        if config.token.isEmpty { config.controlSocket = openSocket() }
        config.isDefaultPort = config.controlSocket == nil
        return config
    }

    /// Empty if the variable is not set.
    private static func credential(_ variable: String, in environment: [String: String]) throws(CommandFailure) -> String {
        let text = environment[variable] ?? ""
        guard text.isPrintableASCII else { throw CommandFailure("piko: $\(variable) must hold only the credential") }
        return text
    }
}

extension StatusConfig {
    /// Ends the message of a command that has failed at the default port.
    var adviceOnDefaultPort: String {
        guard isDefaultPort else { return "" }
        return """
            \nOn a server's machine, this needs a running server, root or the server's user, and no $\(ServerChoice.tokenVariable). \
            Elsewhere, add --server.url, and set $\(ServerChoice.keyVariable).
            """
    }
}
