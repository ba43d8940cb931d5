// The command that prints completions for shells.

extension Commands {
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
