// How a server on this machine was started. With that, `piko server check` judges the settings of a server that runs another version.

import PikoConfig
import PikoReactor
import PikoServerSettings

/// What /proc tells about a supervisor.
struct ServerLaunch {
    /// `piko server check` with the server's flags.
    let check: Invocation
    /// Nil if this user may not read it.
    let environment: [String: String]?
    private let process: ProcessEntry

    /// Nil if this process can't see such a supervisor, as from another container.
    init?(pid: Int32) {
        guard let process = ProcessEntry(pid) else { return nil }
        let words = process.arguments
        guard words.first?.hasSuffix("piko-supervisor") == true else { return nil }
        let environment = process.environment
        let home = HomeFolder(environment ?? ProgramEnvironment.variables)
        let parser = CommandLineParser(Commands.supervisor, parents: Commands.parents)
        guard case .run(var invocation)? = try? parser.parse(Array(words.dropFirst()), home: home) else { return nil }
        invocation.command = .serverCheck
        self.process = process
        self.environment = environment
        check = invocation
    }

    func reads(_ path: String) -> Bool {
        guard let own = check.configPath, let real = ProgramEnvironment.realPath(path) else { return false }
        return ProgramEnvironment.realPath(own.hasPrefix("/") ? own : "\(process.workingFolder)/\(own)") == real
    }

    /// Makes relative paths mean what they mean to the server. Returns false if this user may not.
    func enterFolder() -> Bool { process.enterWorkingFolder() }
}
