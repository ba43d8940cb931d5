// The commands that print the version, and completions for shells.

internal import PikoBase

extension Commands {
    package static let version = CommandSpec(
        name: "version", summary: "Show the version.",
        details: "Prints this program's version. For the versions of running servers, use piko nodes list.",
        command: .version, examples: [ExampleSpec("piko version", "See what is installed:")])

    package static var versionText: String { "piko version \(BuildInfo.version)\n" }

    package static let completion = CommandSpec(
        name: "completion", summary: "Print a shell completion script.",
        details: """
            Prints a script that completes commands, flags, values and files. The script calls the installed program, so it always \
            matches that version. The Debian packages install it.
            """,
        command: .completion,
        arguments: [ArgumentSpec(name: "SHELL", help: "Which shell: bash, zsh or fish.", values: CompletionShell.allCases.map(\.rawValue))],
        examples: [
            ExampleSpec("source <(piko completion bash)", "Enable it in bash; add the line to ~/.bashrc to keep it:"),
            ExampleSpec("piko completion zsh > ~/.zfunc/_piko", "In zsh, with ~/.zfunc in its fpath:"),
            ExampleSpec("piko completion fish > ~/.config/fish/completions/piko.fish", "In fish:"),
        ])
}
