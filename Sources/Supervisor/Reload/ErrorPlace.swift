// Adds the line to an error that is found after its file has been decoded.

import PikoConfig
import PikoReactor

extension ConfigError {
    /// Nil if the file does not have the key that the message begins with. `environment`: values for variables, or nil.
    func placed(in path: String, environment: [String: String]?) -> ConfigError? {
        guard let bytes = try? FileContents.readFile(path, bytesMax: ConfigFile.bytesMax) else { return nil }
        return ConfigFile(name: path, bytes: bytes).placing(message, environment: environment).map(ConfigError.init)
    }
}

extension Invocation {
    /// The values for the variables in its files, or nil if it leaves them alone.
    var variables: [String: String]? { expandsEnvironment ? ProgramEnvironment.variables : nil }
}
