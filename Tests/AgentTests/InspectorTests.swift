// The inspector's store and text handling, and the screen's layout.

import PikoBase
import PikoConfig
import PikoTransport
import Testing

@testable import PikoAgent

@Suite struct InspectorTests {
    @Test func aDroppedCaptureStopsCopying() {
        let store: CaptureStore = CaptureStore(now: { Instant(nanoseconds: 0) }, unixNanoseconds: { 0 })
        (store.bytesMax, store.bodyBytesMax) = (.max, 100)
        let listener: ListenerWatch = ListenerWatch(ListenerConfig(endpointID: "e", address: ServiceAddress(host: "localhost", port: 1)))
        let first: Capture = store.add(.request, listener: listener)
        let data: [UInt8] = [1, 2, 3]
        first.take(data.span, of: .request)
        first.restartRequest()
        first.take(data.span, of: .request)
        #expect(first.request.body == data)
        for _ in 0..<CaptureStore.countMax { _ = store.add(.request, listener: listener) }
        first.take(data.span, of: .request)
        #expect(store[1] == nil && store.evictedCount == 1 && first.request.body.isEmpty && !first.wantsMore(of: .request))
        store.removeAll()
        #expect(store.bytes == 0)
    }

    @Test(arguments: [("aab", "aaab", true), ("abac", "ababac", true), ("Paid", "pAID", true), ("[", "{", false), ("ab", "a", false)])
    func search(_ needle: String, _ text: String, _ isFound: Bool) { #expect(TextSearch(needle)?.isFound(in: Array(text.utf8)) == isFound) }

    @Test(arguments: [
        ("https://a.example.com:8443/x", true), ("javascript:alert(1)", false), ("http://a/\u{1B}[2J", false), ("http://a/$(id)", false),
        ("http://user@a", false), ("http://", false),
    ])
    func publicURLs(_ text: String, _ isValid: Bool) { #expect((ListenerWatch.validURL(text) != nil) == isValid) }

    @Test func outputChoice() {
        let destinations: [AgentOutput.Destination] = [.file, .sharedTerminal, .dumbTerminal, .terminal]
        let table: [(AgentOutput, Bool, [AgentOutput])] = [
            (.auto, false, [.json, .text, .plain, .live]), (.auto, true, [.json, .text, .text, .text]),
            (.live, true, [.plain, .plain, .plain, .live]), (.json, false, [.json, .json, .json, .json]),
        ]
        for (asked, prefersLog, wanted) in table { #expect(destinations.map { asked.resolved(for: $0, prefersLog: prefersLog) } == wanted) }
    }

    @Test(arguments: [1, 2, 12, 49, 79, 199], [1, 5, 24, 60])
    func screenFitsAndEscapes(_ columns: Int, _ rows: Int) {
        let hostile: String = String(repeating: "\u{1B}[2J\u{9B}\r\n界 ", count: 9)
        let request: RequestLine = RequestLine(timestamp: "", method: "GET", path: hostile, status: 200, duration: nil)
        let layout: ScreenLayout = ScreenLayout(
            facts: [.init("Problem", hostile)], requests: Array(repeating: request, count: 70), qrCode: QRCode("http://a")?.lines ?? [])
        let lines: [String] = layout.lines(columns: columns, rows: rows)
        #expect(lines.count <= rows && lines.allSatisfy { $0.count <= columns })
        #expect(lines.joined().allSatisfy { (" "..."~").contains($0) || "█▀▄".contains($0) })
    }
}
