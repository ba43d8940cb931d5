// Decides between the live screen, plain lines and log lines.

internal import PikoConfig

extension AgentOutput {
    /// Where the agent's output goes.
    enum Destination {
        /// A file or a pipe.
        case file
        /// A terminal that others write to: the agent is a background job or part of a pipeline.
        case sharedTerminal
        case dumbTerminal
        case terminal
    }

    /// The format to use; never `auto`. `prefersLog`: the command or the log settings ask for log lines.
    func resolved(for destination: Destination, prefersLog: Bool) -> AgentOutput {
        switch (self, destination) {
        case (.auto, .file): .json
        case (.auto, .sharedTerminal): .text
        case (.auto, _) where prefersLog: .text
        case (.auto, .terminal), (.live, .terminal): .live
        case (.auto, _), (.live, _): .plain
        default: self
        }
    }
}
