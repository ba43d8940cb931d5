// What `piko server invite` is told.

import PikoAuthentication
import PikoConfig

/// The settings of one invite. Its grants get their checks as a `UserChange`.
struct InviteConfig: Configuration {
    var revokes = false
    var sshKeyFile = ""
    /// Zero: the invite never expires.
    var expires = Duration.seconds(365 * 86_400)
    var hosts: [String] = []
    var ports: [String] = []
    var reach: [String] = []
    var endpointsMax = Int(UserAccess.usualEndpointsMax)
    var stateFolder = ""

    init() {}

    static let schema = Schema<InviteConfig>([
        Setting("revoke", \.revokes, "Revoke the user on all nodes, close its connections, and free its hosts and ports."),
        Setting(
            "ssh_key", \.sshKeyFile, placeholder: "FILE",
            "Invite the owner of this public SSH key, who then needs only ssh -R. Needs root and the Debian packages."),
        Setting("expires", \.expires, check: Rule.notNegative, "How long the invite is valid. 0 means that it never expires."),
        Setting(
            "host", list: \.hosts, placeholder: "HOST",
            "A custom domain that the user may claim. *.example.com permits every host below example.com."),
        Setting(
            "port", list: \.ports, placeholder: "PORTS",
            "A public TCP port that the user may claim: a number, a range such as 20000-20009, or any."),
        Setting(
            "reach", list: \.reach, placeholder: "ENDPOINT",
            "Someone else's private endpoint that the user may connect to. pump-* covers every name with that prefix."),
        Setting(
            "max_endpoints", \.endpointsMax,
            "How many endpoints the user may serve at once on each node. The limit for tunnels is four times this number."),
        Setting("server.state_dir", \.stateFolder, placeholder: "FOLDER", "The server's state folder, if it is not the default one."),
    ])

    func validate() throws(ConfigError) {
        if revokes, !sshKeyFile.isEmpty { throw ConfigError("--ssh-key: can't be combined with --revoke, which also removes the SSH key") }
    }
}
