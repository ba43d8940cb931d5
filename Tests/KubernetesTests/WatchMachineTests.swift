// Listing and watching, from bytes to objects.

import Testing

@testable import PikoKubernetes

@Suite struct WatchMachineTests {
    private typealias Machine = WatchMachine<ServiceObject>

    private func item(_ name: String, version: Int = 1, more: String = "") -> String {
        #"{"metadata":{"namespace":"shop","name":"\#(name)","resourceVersion":"\#(version)"\#(more)}}"#
    }

    private func page(_ items: [String], next: String = "") -> [UInt8] {
        Array(#"{"metadata":{"resourceVersion":"5","continue":"\#(next)"},"items":[\#(items.joined(separator: ","))]}"#.utf8)
    }

    private func listed(_ items: [String]) throws -> Machine {
        var machine = Machine(namespace: "shop", className: "piko", watchTimeout: .seconds(60))
        try machine.listed(page(items))
        return machine
    }

    private func names(_ machine: Machine) -> [String] { machine.objects.keys.map(\.name).sorted() }

    @Test func eventsMayBeSplitAnywhere() throws {
        let events = [
            ("ADDED", item("b", version: 6)), ("DELETED", item("a", version: 7)), ("BOOKMARK", #"{"metadata":{"resourceVersion":"9"}}"#),
        ]
        let bytes = Array(events.map { #"{"type":"\#($0.0)","object":\#($0.1)}"# + "\n" }.joined().utf8)
        for cut in bytes.indices {
            var machine = try listed([item("a")])
            try machine.watched(Array(bytes[..<cut]))
            try machine.watched(Array(bytes[cut...]))
            #expect(names(machine) == ["b"])
            #expect(
                machine.request.target
                    == "/api/v1/namespaces/shop/services?watch=1&allowWatchBookmarks=true&timeoutSeconds=60&resourceVersion=9")
        }
    }

    @Test func onlyACompleteListReplacesTheObjects() throws {
        var machine = try listed([item("a")])
        #expect(throws: APIFailure(status: 410, answer: nil)) {
            try machine.watched(Array((#"{"type":"ERROR","object":{"code":410}}"# + "\n").utf8))
        }
        _ = machine.failed(APIFailure(status: 410, answer: nil), after: .zero)
        try machine.listed(page([item("b")], next: "x+="))
        #expect(names(machine) == ["a"] && machine.request.target.hasSuffix("limit=200&continue=x%2B%3D"))
        _ = machine.failed(APIFailure(status: 410, answer: nil), after: .zero)
        try machine.listed(page([item("c")], next: "y"))
        try machine.listed(page([item("d")]))
        #expect(names(machine) == ["c", "d"] && machine.isWatching)
        _ = machine.failed(APIFailure("timed out"), after: .zero)
        #expect(throws: APIFailure.self) { try machine.listed(Array("{}".utf8)) }
        #expect(names(machine) == ["c", "d"])
    }

    @Test func pausesGrowUntilAWatchHasLasted() throws {
        var machine = try listed([])
        let pauses = (0..<7).map { _ in machine.ended(after: .milliseconds(1)) }
        #expect(pauses == [200, 400, 800, 1_600, 3_200, 5_000, 5_000].map { Duration.milliseconds($0) })
        let afterGoodWatch = [machine.ended(after: .seconds(60)), machine.failed(.tooLarge, after: .zero)]
        #expect(afterGoodWatch == [.zero, .milliseconds(200)])
        #expect(machine.request.target.hasSuffix("limit=50"))
    }

    @Test func aForbiddenNamespaceCountsAsEmpty() {
        var machine = Machine(namespace: "shop", className: "piko", watchTimeout: .seconds(60))
        _ = machine.failed(APIFailure(status: 401, answer: nil), after: .zero)
        #expect(!machine.isSettled)
        _ = machine.failed(APIFailure(status: 403, answer: nil), after: .zero)
        #expect(machine.isSettled && !machine.isWatching)
    }

    @Test func aDeepObjectDoesNotSpoilTheList() throws {
        let deep = String(repeating: #"{"f:\"}":"#, count: 500) + "{}" + String(repeating: "}", count: 500)
        #expect(names(try listed([item("a", more: #","managedFields":[\#(deep)]"#), item("b")])) == ["a", "b"])
    }

    @Test func aLineIsLimited() throws {
        var machine = try listed([])
        #expect(throws: APIFailure.tooLarge) { try machine.watched(Array(repeating: 32, count: APIDocument.bytesMax + 1)) }
    }
}
