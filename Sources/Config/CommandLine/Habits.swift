// Words that people know from other tools, and what to type here. They are hints and not aliases, so each job keeps one command.

/// Each hint continues the message about an unknown word.
enum Habits {
    /// The first of the commands that exists beside the unknown word is meant.
    private static let verbs: [(habits: [String], commands: [String])] = [
        (["ls", "ps", "list"], ["list", "status"]),
        (["add", "create", "new"], ["add", "invite", "put", "install", "create", "key"]),
        (["rm", "delete", "del", "remove", "uninstall"], ["remove", "revoke"]),
        (["get", "describe", "inspect", "info"], ["show", "list", "status"]),
        (["edit", "update", "set"], ["change", "set", "put", "apply"]),
    ]

    private static let commands = [
        "piko config": "to store a token, use piko login; to check a file, use piko agent check",
        "piko authtoken": "use piko login",
        "piko start": "use piko agent start --config.path FILE --profile default",
        "piko diagnose": "use piko agent diagnose, or piko server diagnose on a server",
        "piko uninstall": "to remove a share, use piko service remove",
        "piko nodes add": "use piko server invite-node",
        "piko server add": "use piko users invite for a user, or piko server invite-node for a node",
        "piko server invite": "use piko users invite NAME, which also takes --ssh-key, or piko users revoke NAME",
        "piko server workers": "use piko server status workers",
        "piko server start": "piko server starts a server without a further command",
    ]

    /// A hint applies where the command has the flag `needed`.
    private static let flags: [(habits: [String], needed: String, hint: String)] = [
        (["--config", "-c"], "config.path", "did you mean \"--config.path\"?"),
        (["--format"], "output", "did you mean \"--output\"?"),
        (["--url", "--domain", "--hostname", "--subdomain"], "host", "put a name before the port, or use --host for a custom domain"),
        (["--remote-addr"], "port", "use --port for a public port"),
        (["--authtoken"], "profile", "store the token with piko login"),
        (["--pooling-enabled"], "profile", "leave it out, because agents with the same endpoint always share its load"),
        (["--manage-fleet"], "key-file", "tokens only read; for orders to devices, make a key with piko server admin-key NAME --deploy"),
        (["--all"], "config.last-good-path", "leave it out, because all listeners in the file start"),
    ]

    /// `path`: the words before the unknown one.
    static func hint(forCommand word: String, path: [String], among names: [String]) -> String? {
        if let hint = commands[(path + [word]).joined(separator: " ")] { return hint }
        let meant = verbs.first { $0.habits.contains(word) }?.commands.first { names.contains($0) }
        return meant.map { "did you mean \"\($0)\"?" }
    }

    /// `word` has its dashes, and `names` have none.
    static func hint(forFlag word: String, among names: [String]) -> String? {
        flags.first { $0.habits.contains(word) && names.contains($0.needed) }?.hint
    }
}
