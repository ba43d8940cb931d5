// Python tests share code through Tests/SystemTests/support, and each fixture has one home.

import Testing

@Suite struct TestSupportTests {
    private static let python =
        Tree.scripts + Tree.files(["perf"], ["py", ""]) + Tree.files(["Tests/SystemTests"], [""])

    /// The home comes first. The other files belong to programs that run without the system tests' code.
    private static let homes = [
        "def free_port(": ["Tests/SystemTests/support/ports.py", "perf/measure/processes.py"],
        "def wait_until(": [
            "Tests/SystemTests/peer/http1.py", "Tests/Image/engine.py", "Tests/Partners/KubernetesCluster/cluster.py", "perf/fleet",
        ],
        "class Load:": [
            "Tests/SystemTests/support/load.py", "Tests/SystemTests/tools/load.py", "Tests/Partners/KubernetesCluster/workloads.py",
        ],
        "def bearer(": ["Tests/SystemTests/support/tokens.py"],
    ]

    @Test func nothingImportsATestFile() {
        for file in Self.python {
            for (index, line) in file.lines.enumerated() where line.contains("from test_") || line.contains("import test_") {
                Issue.record("\(file.path):\(index + 1): move what this imports to Tests/SystemTests/support")
            }
        }
    }

    @Test(arguments: homes) func fixturesHaveOneHome(_ declaration: String, _ paths: [String]) {
        let found = Self.python.filter { $0.lines.contains { $0.hasPrefix(declaration) } }.map(\.path)
        #expect(Set(found) == Set(paths), "import it from \(paths[0])")
    }

    @Test func searchStaysInsideItsLine() {
        let line = "xaabéy".dropFirst().dropLast()
        for word in ["", "aa", "ab", "é", "aabé"] { #expect(line.contains(word)) }
        for word in ["xa", "éy", "ba", "aabéy"] { #expect(!line.contains(word)) }
    }
}
