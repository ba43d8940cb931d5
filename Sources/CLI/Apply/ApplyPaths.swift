// Finds the files that the arguments of `piko server apply` stand for.

import PikoBase
import PikoConfig
import PikoHelpers
import PikoReactor
import PikoServerSettings

/// A folder stands for the YAML files in and below it. Hidden names don't count, so neither does Kubernetes' `..data`.
struct ApplyPaths {
    private var files: [ConfigFile] = []
    /// Real paths, because links may lead to a file twice, or form a loop.
    private var seen: Set<String> = []

    private static let pathsMax = 65_536

    static func read(_ paths: [String]) throws(ConfigError) -> [ConfigFile] {
        var found = ApplyPaths()
        for path in paths {
            guard path != "-", FileContents.isDirectory(path) else {
                try found.add(file: path)
                continue
            }
            let count = found.files.count
            let isNew = try found.add(folder: path)
            // With --prune, a checkout that has failed would remove everything.
            if isNew, found.files.count == count { throw ConfigError("\(path): has no files that end in .yaml or .yml") }
        }
        return found.files
    }

    private mutating func isNew(_ path: String) throws(ConfigError) -> Bool {
        guard seen.count < Self.pathsMax else { throw ConfigError("\(path): there are more than \(Self.pathsMax) files; merge some") }
        return seen.insert(path == "-" ? path : ProgramEnvironment.realPath(path) ?? path).inserted
    }

    private mutating func add(file path: String) throws(ConfigError) {
        if try isNew(path) { files.append(try FileArgument.read(path, bytesMax: ConfigFile.bytesMax)) }
    }

    @discardableResult
    private mutating func add(folder: String) throws(ConfigError) -> Bool {
        guard try isNew(folder) else { return false }
        let names: [String]
        do throws(SystemError) {
            names = try FileContents.names(in: folder)
        } catch {
            throw ConfigError("\(error)")
        }
        for name in names where !name.hasPrefix(".") {
            let path = folder + (folder.hasSuffix("/") ? "" : "/") + name
            if FileContents.isDirectory(path) {
                try add(folder: path)
            } else if TenantFile.tenant(of: name) != nil {
                try add(file: path)
            } else if name.contains("."), TenantFile.isMisnamed(name) {
                Output.complain("warning: \(VisibleText.escaping(path)) is skipped, because its name does not end in .yaml or .yml\n")
            }
        }
        return true
    }
}
