// The command that shows automatic certificates, and the words that start the supervisor's helpers for them.

import PikoConfig

enum CertificateCommands {
    fileprivate static let retry = FlagSpec(
        name: "retry", placeholder: "BOOL", isTruth: true, help: "Repeat failed orders now. Rate limits still apply.")
    static let renew = FlagSpec(name: "renew", placeholder: "NAME", help: "Replace this name's certificate and its key now.")
    fileprivate static let newAccount = FlagSpec(
        name: "new-account", placeholder: "BOOL", isTruth: true, help: "Use a new account at the CA from now on.")

    static let list = CommandSpec(
        name: "certificates", summary: "Show the automatic certificates.",
        details: "Lists each name with its state, the days left, the next attempt and the last error.",
        command: .serverCertificates, flags: ServerCommands.controlFlags + [CommonFlags.output, retry, renew, newAccount],
        examples: [
            ExampleSpec("piko server certificates", "Find out why a name has no certificate:"),
            ExampleSpec("piko server certificates --retry", "Try again after you have fixed a DNS record:"),
        ])
}

extension Invocation {
    /// Whether `piko server certificates` repeats failed orders.
    var retriesOrders: Bool { flags.last { $0.name == CertificateCommands.retry.name }?.value.lowercased() == "true" }
    var wantsNewAccount: Bool { flags.last { $0.name == CertificateCommands.newAccount.name }?.value.lowercased() == "true" }
}
