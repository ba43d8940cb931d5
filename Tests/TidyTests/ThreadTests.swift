// The worker and the agent count references without atomics until `GuestThread` starts a thread (Sources/CIOCore/reference_counts.c).
// Swift code on any other thread would corrupt their memory.

import Testing

@Suite struct ThreadTests {
    @Test func onlyTheLibraryUsesSwiftConcurrency() {
        let signs = [
            "await ", " async ", "= Task {", "  Task {", "Task.detached", "import Dispatch", "import Foundation", "pthread_create",
        ]
        for file in Tree.swift where file.path.hasPrefix("Sources/") && !["Piko", "TestKit"].contains(file.module) {
            for line in file.lines where signs.contains(where: { line.contains($0) }) {
                Issue.record("\(file.path): use GuestThread in place of: \(line)")
            }
        }
    }

    @Test func threadsStartInTwoPlaces() {
        let starters = Tree.c.filter { $0.path.hasPrefix("Sources/") && $0.lines.contains { $0.contains("pthread_create") } }
        #expect(starters.map(\.path).sorted() == ["Sources/CIOCore/process.c", "Sources/CIOCore/resolve.c"])
    }
}
