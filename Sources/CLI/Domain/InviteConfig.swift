// What `piko server invite` is told.

import PikoConfig

/// The settings of one invite.
struct InviteConfig: Configuration {
    var revokes = false
    var sshKeyFile = ""
    /// Zero: the invite never expires.
    var expires = Duration.seconds(365 * 86_400)
    var hosts: [String] = []
    var ports: [String] = []
    var endpointsMax = 10
    var stateFolder = ""

    init() {}

    static let schema = Schema<InviteConfig>([
        Setting("revoke", \.revokes, "End all of NAME's invites, and close their tunnels."),
        Setting(
            "ssh_key", \.sshKeyFile, placeholder: "FILE",
            "Invite the owner of this public SSH key, who then needs only ssh -R. Needs root and the Debian packages."),
        Setting("expires", \.expires, check: Rule.notNegative, "How long the invite is valid. 0 means that it never expires."),
        Setting(
            "host", list: \.hosts, placeholder: "HOST", check: ClaimRule.hostPattern,
            "A host outside the server's domain that the user may claim. *.example.com permits every host below example.com."),
        Setting(
            "port", list: \.ports, placeholder: "PORTS", check: ClaimRule.ports,
            "A public TCP port that the user may claim: a number, a range such as 20000-20009, or any."),
        Setting(
            "max_endpoints", \.endpointsMax, check: Rule.within(1...65_536),
            "How many endpoints the user may serve at once on each node. The limit for tunnels is four times this number."),
        Setting("server.state_dir", \.stateFolder, placeholder: "FOLDER", "The server's state folder, if it is not the default one."),
    ])

    func validate() throws(ConfigError) {
        if revokes, !sshKeyFile.isEmpty { throw ConfigError("--ssh-key: can't be combined with --revoke, which also removes the SSH key") }
    }

    /// Names that visitors, mail programs or browsers would take for the operator's.
    private static let reserved: Set<String> = [
        ServerDomain.clientLabel, "www", "admin", "api", "auth", "login", "mail", "smtp", "imap", "ns", "ns1", "ns2", "piko", "status",
        "autoconfig", "autodiscover", "wpad", "isatap", "localhost", "mta", "xn", "device",
    ]

    /// What is wrong with a user's name, or nil. A name has no dash, so that NAME-* covers nobody else.
    static func problem(ofName name: String) -> String? {
        guard (1...32).contains(name.utf8.count), name.utf8.allSatisfy({ (0x61...0x7a).contains($0) || (0x30...0x39).contains($0) }) else {
            return "is not a valid name; use 1 to 32 lower-case letters and digits"
        }
        return reserved.contains(name) ? "is reserved; choose another name" : nil
    }
}
