// Servers work with the release before and after them. These rules keep code, tests and pages for other releases out of the tree.

import Foundation
import Testing

@Suite struct OldReleaseTests {
    private static let mayNameReleases = [
        "Sources/Migrations/", "Sources/Supervisor/Members/PreviousRelease.swift", "Sources/Base/BuildInfo.swift",
    ]

    private static func text(_ path: String) throws -> String {
        try String(contentsOf: Tree.root.appendingPathComponent(path), encoding: .utf8)
    }

    /// The versions in the changelog, newest first.
    private static func releases(finished: Bool) throws -> [String] {
        try text("CHANGELOG.md").components(separatedBy: "\n## ").dropFirst()
            .filter { !finished || !$0.contains("Not released yet") }
            .compactMap { $0.prefixMatch(of: /\d+\.\d+\.\d+/).map { String($0.output) } }
    }

    /// The changelog has only two releases, but every finished one has a folder of stored data.
    private static func storedReleases() throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: Tree.root.appendingPathComponent("Tests/Stored").path)
            .filter { $0.wholeMatch(of: /\d+\.\d+\.\d+/) != nil }
    }

    private func places(in files: [SourceFile], where isWrong: (Substring) -> Bool) -> [String] {
        files.flatMap { file in file.lines.enumerated().filter { isWrong($1) }.map { "\(file.path):\($0.offset + 1)" } }
    }

    @Test func noSourceNamesARelease() throws {
        let releases = try Self.releases(finished: false) + Self.storedReleases()
        let sources = Tree.files(["Sources"], ["swift", "c", "h", "js", "html"])
            .filter { file in !Self.mayNameReleases.contains { file.path.hasPrefix($0) } }
        // The original Piko's versions begin with a "v".
        let number = /v?[0-9.]*[0-9]/
        let phrase = /older (node|worker|server)/.ignoresCase()
        let found = places(in: sources) { line in
            if line.contains("lder "), line.contains(phrase) { return true }
            return line.contains(".0") && line.matches(of: number).contains { releases.contains(String($0.output)) }
        }
        #expect(found.isEmpty)
    }

    /// Whatever builds a release gets its commit from `releases.PREVIOUS`.
    @Test func noTestNamesAnotherCommit() throws {
        let constants = try Self.text("Tests/SystemTests/support/releases.py").matches(of: /\b[0-9a-f]{7,40}\b/)
        let previous = try #require(constants.first).output
        #expect(constants.count == 1)
        let files = Tree.files(["Tests", "perf", "script/checks"], ["py", "sh", ""])
            .filter { !$0.path.hasPrefix("Tests/Stored/") && !$0.path.hasPrefix("Tests/Corpus/") }
        let commit = /(?:built|build_release|archive|checkout|worktree add|(?:VERSION|RELEASE|COMMIT)\w* ?=)\W+([0-9a-f]{7,40})\b/
        let cues = ["uilt", "uild_release", "archive", "checkout", "worktree", "VERSION", "RELEASE", "COMMIT"]
        let found = places(in: files) { line in
            cues.contains { line.contains($0) } && line.matches(of: commit).contains { $0.output.1 != previous }
        }
        #expect(found.isEmpty)
    }

    @Test func thePreviousReleaseIsTheLastFinishedOne() throws {
        let source = try Self.text("Sources/Base/BuildInfo.swift")
        let own = try #require(source.firstMatch(of: /let version = "(.*)"/)).output.1
        let previous = try #require(try Self.releases(finished: true).first { $0 != own })
        #expect(source.contains("let previousVersion = \"\(previous)\""))
        #expect(try Self.text("Sources/Supervisor/Members/PreviousRelease.swift").contains("How version \(previous) differs"))
    }

    @Test func everyFinishedReleaseHasStoredData() throws {
        let stored = try Self.storedReleases()
        #expect(stored.count >= 12)
        for release in try Self.releases(finished: true) + stored {
            #expect(FileManager.default.fileExists(atPath: Tree.root.appendingPathComponent("Tests/Stored/\(release)/facts.json").path))
        }
    }

    /// Links go to headings. An anchor only keeps a link of an earlier release alive.
    @Test func noPageHasAnAnchor() {
        #expect(places(in: Tree.files(["docs"], ["md"])) { $0.contains("<a id=") }.isEmpty)
    }
}
