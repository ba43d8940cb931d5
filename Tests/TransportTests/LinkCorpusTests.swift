// Replays the seeds and findings of the links' fuzzer.

import Foundation
import Testing

@Suite struct LinkCorpusTests {
    @Test func readsTheCorpus() throws {
        let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent("../Corpus/link_frame")
        for name in try FileManager.default.contentsOfDirectory(atPath: folder.path).sorted() {
            let input = [UInt8](try Data(contentsOf: folder.appendingPathComponent(name)))
            #expect(LinkFuzz.failure(of: input) == nil, "\(name)")
        }
    }
}
