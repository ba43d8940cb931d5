// The programs count references without atomic instructions until `GuestThread` starts a thread (swift_runtime.c). So nothing else
// may run Swift on another thread.

import Testing

@Suite struct ThreadTests {
    @Test func onlyTheLibraryHasTasks() {
        let signs = ["Task {", "Task(", "Task.", "Task<", "async", "await ", "import Dispatch", "import Foundation", "pthread_create"]
        for file in Tree.swift where file.path.hasPrefix("Sources/") && file.module != "Piko" {
            let code = file.lines.filter { !$0.utf8.drop { $0 == 0x20 }.starts(with: "//".utf8) }
            for sign in signs where code.contains(where: { $0.hasPrefix(sign) || $0.contains(" " + sign) }) {
                Issue.record("\(file.path) has `\(sign)`; use GuestThread")
            }
        }
    }

    @Test func countsBecomeAtomicBeforeAThreadStarts() throws {
        let file = try #require(Tree.c.first { $0.path == "Sources/CIOCore/process.c" })
        let before = file.lines.prefix { !$0.contains("pthread_create(") }.suffix(5)
        #expect(before.contains("    swift_runtime_expect_threads();"))
    }

    /// The resolver's threads run only C.
    @Test func theCoreStartsThreadsInTwoPlaces() {
        let starters = Tree.c.filter { $0.lines.contains { $0.contains("pthread_create(") } }
        #expect(starters.map(\.path) == ["Sources/CIOCore/process.c", "Sources/CIOCore/resolve.c"])
    }
}
