// Reads a command's FILE argument, where "-" means standard input.

import PikoConfig
import PikoReactor

enum FileArgument {
    static func read(_ path: String, bytesMax: Int) throws(ConfigError) -> ConfigFile {
        let input: [UInt8]
        do throws(SystemError) {
            if path != "-" { return ConfigFile(name: path, bytes: try FileContents.read(path, bytesMax: bytesMax)) }
            input = try FileContents.readInput(bytesMax: bytesMax)
        } catch {
            throw ConfigError("\(error)")
        }
        if input.isEmpty { throw ConfigError("\(FileContents.inputName): is empty; docker exec and kubectl exec pass it on only with -i") }
        return ConfigFile(name: FileContents.inputName, bytes: input)
    }
}
