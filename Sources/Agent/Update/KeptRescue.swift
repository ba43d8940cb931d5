// Starts the kept program if the installed one can't use the configuration. Otherwise a key that only the kept version knows would lose
// the device at its next boot.

internal import PikoBase
internal import PikoConfig
internal import PikoReactor
internal import PikoTelemetry

/// Replaces this process before it has a loop.
enum KeptRescue {
    /// Returns only if no kept program may run.
    static func execute(_ invocation: Invocation, start: ProgramStart?, services: ServiceSettings, reason: String) {
        guard let start, start.stored == nil, let state = stateFolders(invocation).first(where: { UpdateFolder(state: $0).hasKept }),
            let surroundings = UpdateSurroundings(state: state, invocation, start: start, services: services),
            case .runs(let digest) = KeptProgram(surroundings.facts(isIdentitySaved: true), surroundings.build).verdict,
            (try? surroundings.folder.checkProgram(digest)) != nil
        else { return }
        let kept = start.ofStored(digest, at: surroundings.folder.programPath(digest))
        let settings = LogSettings(level: .info, subsystems: [], format: .json)
        Logger(settings: settings, clock: { SystemClock.unixNanoseconds }, sink: StandardErrorSink.shared)
            .warn(.main, "the installed program can't use the configuration; starting the kept program instead") {
                $0.field("err", reason)
                $0.field("path", kept.path)
            }
        for variable in kept.environment + services.variables {
            let name = variable.prefix { $0 != "=" }
            ProgramEnvironment.set(String(name), String(variable.dropFirst(name.count + 1)))
        }
        _ = ProcessReplacement.execute(kept.path, arguments: kept.arguments)
    }

    /// Where `state_dir` may be, as far as that can be told without the schema.
    private static func stateFolders(_ invocation: Invocation) -> [String] {
        let flag = invocation.flags.last { $0.name == "state-dir" }?.value
        let unit = ProgramEnvironment.variables["STATE_DIRECTORY"]?.split(separator: ":").first.map { String($0) }
        return [flag, invocation.configPath.flatMap(stateFolder(inFile:)), unit].compactMap { $0 }
    }

    private static func stateFolder(inFile path: String) -> String? {
        let bytes = (try? FileContents.readFile(path, bytesMax: ConfigFile.bytesMax)) ?? []
        guard case .map(let entries)? = (try? YAML.read(bytes.span))?.content,
            case .scalar(let text, _)? = entries.first(where: { $0.key == "state_dir" })?.value.content
        else { return nil }
        return text
    }
}
