// The commands that print what is made of the table of commands itself: completions for shells, and manual pages.

extension Commands {
    static let completion = CommandSpec(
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

    static let manual = CommandSpec(
        name: "man", summary: "Print a manual page.",
        details: """
            Prints a manual page for man or mandoc, generated from this version's commands, flags and keys. The page's date is \
            $SOURCE_DATE_EPOCH if set, otherwise today.
            """,
        command: .manual,
        arguments: [
            ArgumentSpec(
                name: "PAGE", help: "Which one: \(ManualPage.names.joined(separator: ", ")).", values: ManualPage.names)
        ],
        examples: [
            ExampleSpec("piko man piko-server | man -l -", "Read the page of piko server:"),
            ExampleSpec("piko man piko-server.yaml > piko-server.yaml.5", "Save the page about its configuration file:"),
        ])
}
