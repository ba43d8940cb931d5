// The list of listeners that an agent sends to the processes that it has replaced.

import Testing

@testable import PikoAgent

@Suite struct ServedListenersTests {
    private static func guards(_ words: String) -> ListenerGuards { ListenerGuards(words: words.split(separator: " ")) }

    private static func read(_ messages: [HandoverMessage]) -> [ServedListeners] {
        var reader = ServedListeners.Reader()
        return messages.compactMap { message in
            guard case .listeners(let index, let count, let part)? = HandoverMessage(message.text) else { return nil }
            return reader.read(part: part, index: index, count: count)
        }
    }

    @Test(arguments: [0, 1, 10_000]) func arrivesWhole(count: Int) {
        let served = ServedListeners((0..<count).map { ("shop \($0)", Self.guards("- a,b -")) })
        #expect(Self.read(served.messages) == [served])
    }

    @Test func aListThatLacksAPartIsDropped() {
        let served = ServedListeners((0..<10_000).map { ("shop-\($0)", Self.guards("-")) })
        for missing in served.messages.indices {
            var messages = served.messages
            messages.remove(at: missing)
            #expect(Self.read(messages).isEmpty)
            #expect(Self.read(messages + served.messages) == [served])
        }
    }

    @Test func judgesAnEarlierListener() {
        let served = ServedListeners([("one", Self.guards("- a,b")), ("two", Self.guards("- a")), ("two", Self.guards("- -"))])
        #expect(served.lacks("three") && !served.lacks("one"))
        #expect(!served.isStricter(at: "one", than: Self.guards("- a")))
        #expect(served.isStricter(at: "one", than: Self.guards("- a,c")))
        #expect(served.isStricter(at: "one", than: Self.guards("-")), "the earlier release lacks this guard")
        #expect(!served.isStricter(at: "two", than: Self.guards("- -")))
    }
}
