// Package.swift declares every module that a target imports. An undeclared import builds only while the build system happens to find it.

import Foundation
import Testing

@Suite struct ManifestTests {
    /// The dependencies of the target in a folder such as "Sources/Wire"; nil if the folder has no target.
    private func declared(for folder: String, in manifest: String) -> [String]? {
        let name = folder.components(separatedBy: "/")[1]
        guard let start = manifest.range(of: "(\"\(name)\",[") ?? manifest.range(of: "(name:\"Piko\(name)\",dependencies:") else {
            return nil
        }
        let list = String(manifest[start.upperBound...].prefix { $0 != "]" })
        return list.components(separatedBy: "\"").map { $0.hasPrefix("Piko") ? $0 : "Piko" + $0 }
    }

    @Test func everyImportIsDeclared() throws {
        let text = try String(contentsOf: Tree.root.appendingPathComponent("Package.swift"), encoding: .utf8)
        let manifest = text.filter { !$0.isWhitespace }
        let folders = Dictionary(grouping: Tree.swift) { $0.path.components(separatedBy: "/").prefix(2).joined(separator: "/") }
        for (folder, files) in folders {
            guard let modules = declared(for: folder, in: manifest) else {
                #expect(folder.hasPrefix("Tests/"), "Package.swift has no target for \(folder)")
                continue
            }
            for file in files {
                for line in file.lines where line.first != " " && line.first != "/" && line.contains("import Piko") {
                    let module = String(line.split(separator: " ").last ?? "")
                    #expect(modules.contains(module), "\(file.path) imports \(module); declare it in Package.swift")
                }
            }
        }
    }
}
