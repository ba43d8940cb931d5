// An application may give its own targets any name that doesn't start with Piko.

import Foundation
import Testing

@Suite struct TargetNameTests {
    @Test func targetsStartWithPiko() throws {
        let path = #filePath.replacing("Tests/TidyTests/TargetNameTests.swift", with: "Package.swift")
        let manifest = try String(contentsOfFile: path, encoding: .utf8)
        let names = manifest.matches(of: /\.(?:target|executableTarget|systemLibrary)\(\s*name: ([^,]+)/).map(\.1)
        #expect(names.count > 5)
        for name in names { #expect(name == "module(name)" || name.hasPrefix("\"Piko")) }
    }
}
