// The signed text of an update, and the formats that programs of different versions share.

import Foundation
import PikoBase
import PikoFleet
import Testing

@testable import PikoAgent

@Suite struct UpdateTextTests {
    static let digest = String(repeating: "ab", count: 32)
    static let heading = "piko-agent-update 7 https://example.com/agents"
    static let line = "\(digest)  piko-agent-1.2.3-linux-amd64"

    @Test func readsWhatSha256sumWrites() throws {
        let text = try UpdateText(Array("\(Self.heading)\n\(Self.line)\n\(Self.digest) *piko-agent-1.2.3-linux-arm64\n".utf8))
        #expect(text.serial == 7)
        #expect(text.version.description == "1.2.3")
        #expect(text.program(for: "arm64")?.url == "https://example.com/agents/piko-agent-1.2.3-linux-arm64")
        #expect(text.program(for: "amd64")?.digest == Self.digest)
        #expect(text.program(for: "armhf") == nil)
    }

    static let mistakes: [(String, String)] = [
        ("", "line 1: is not"),
        (heading, "lists no program"),
        ("\(heading)\r\n\(line)", "line 1: has a character"),
        ("piko-agent-update 7\n\(line)", "line 1: has no URL"),
        ("piko-agent-update -7 https://example.com\n\(line)", "line 1: the serial"),
        ("piko-agent-update 9999999999999999 https://example.com\n\(line)", "line 1: the serial"),
        ("piko-agent-update 7 URL\n\(line)", "line 1: the URL"),
        ("piko-agent-update 7 https://\n\(line)", "line 1: the URL"),
        ("piko-agent-update 7 https://ada:secret@example.com/\n\(line)", "line 1: the URL"),
        ("piko-agent-update 7 https://example.com/?key=1\n\(line)", "line 1: the URL"),
        ("\(heading)\n\(line.dropFirst(2))", "line 2: is not a line"),
        ("\(heading)\n\(digest)  ../piko-agent-1.2.3-linux-amd64", "line 2: the name"),
        ("\(heading)\n\(digest)  piko-agent-1.2-linux-amd64", "line 2: the name"),
        ("\(heading)\n\(line)-debug", "line 2: the name"),
        ("\(heading)\n\(digest)  piko-agent-1.2.3-linux", "line 2: the name"),
        ("\(heading)\n\(digest)  piko-agent-1.2.3-linux-", "line 2: the name"),
        ("\(heading)\n\(digest)  piko-agent-1.2.3-darwin-arm64", "line 2: the name"),
        ("\(heading)\n\(line)\n\(line)", "line 3: repeats"),
        ("\(heading)\n\(line)\n\(digest)  piko-agent-1.2.4-linux-arm64", "line 3: has another version"),
        ("\(heading)\n\(line)" + String(repeating: "\n", count: UpdateText.bytesMax), "is longer"),
    ]

    @Test(arguments: mistakes) func namesTheMistake(text: String, start: String) {
        let mistake = #expect(throws: UpdateText.Mistake.self) { try UpdateText(Array(text.utf8)) }
        #expect(mistake?.description.hasPrefix(start) == true)
    }

    @Test func versionsCompareByNumber() {
        let versions = ["0.9.10", "0.10.0", "0.10.2", "1.0.0"].compactMap { ProgramVersion($0) }
        #expect(versions.count == 4 && versions.reversed().sorted() == versions)
        #expect(["1.02.3", "1.2.3.4", "1..3", "+1.2.3", "1.2.3-rc1"].allSatisfy { ProgramVersion($0) == nil })
        #expect(ProgramVersion(BuildInfo.version) != nil, "otherwise this build takes no updates")
    }

    @Test func sharedFormatsStay() {
        #expect(SignedUpdate(text: "a\nb\n", signature: [1, 255]).stored == Array("01ff\na\nb\n".utf8))
        let marker = UpdateMarker(handovers: 2, order: "o", digest: "d", failure: "f")
        #expect(marker.bytes == Array(#"{"handovers":2,"order":"o","digest":"d","failure":"f"}"#.utf8))
        #expect(UpdateMarker(bytes: marker.bytes) == marker)
        #expect(HandoverMessage("trial-over") == .trialOver && HandoverMessage.trialOver.text == "trial-over")
        let start = ProgramStart(path: "/usr/bin/a b", arguments: [], environment: [], stored: ("old", "1.2.3"))
        #expect(start.ofStored("new", at: "/stored").environment == ["PIKO_AGENT_STORED=new 1.2.3 /usr/bin/a b"])
    }

    @Test func theCorpusPasses() throws {
        let tests = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        let folder = tests.appending(path: "Corpus/update_text")
        let files = try FileManager.default.contentsOfDirectory(atPath: folder.path)
        #expect(files.count >= 4)
        for file in files {
            #expect(UpdateFuzz.failure(of: [UInt8](try Data(contentsOf: folder.appending(path: file)))) == nil, "\(file)")
        }
    }
}
