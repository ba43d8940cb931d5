// A state file on a real folder: what a power cut would leave, and what follows a failed write.

import Foundation
import PikoBase
import PikoReactor
import PikoTelemetry
import PikoTestKit
import Testing

@testable import PikoFeatureSeam
@testable import PikoSupervisor

private final class NoSink: LogSink {
    override func write(_ line: Span<UInt8>) -> Bool { true }
}

@Suite final class StateFileTests {
    private let loop: Loop
    private let folder = PowerCut.newFolder()
    private let state: StateFolder
    private let file: StateFile

    private var path: String { "\(folder)/totals" }
    private var stored: [UInt8]? { try? FileContents.read(path, bytesMax: 100) }

    init() throws {
        loop = try Loop(backend: .epoll)
        state = StateFolder(loop, log: Logger(settings: LogSettings(), clock: { 0 }, sink: NoSink()))
        state.path = { [folder] in folder }
        file = StateFile(StateFormat(name: "totals"), in: state)
        try FileAccess.makeFolders(folder)
    }

    deinit {
        state.stop()
        try? FileManager.default.removeItem(atPath: folder)
    }

    /// Returns whether the disk has the bytes.
    private func save(_ bytes: [UInt8]) -> Bool? {
        var isSaved: Bool?
        file.contents = { bytes }
        file.save { isSaved = $0 }
        #expect(loop.turn { isSaved != nil })
        return isSaved
    }

    @Test func eachSaveSyncsTheFileAndItsName() {
        for bytes: [UInt8] in [[1], [2], [3]] {
            #expect(save(bytes) == true)
            #expect(PowerCut.leaves(of: path) == bytes)
            #expect(PowerCut.files(in: folder) == ["totals": bytes])
        }
    }

    @Test(arguments: ["refresh", "flush"]) func aFailedWriteIsRepeatedWithoutANewChange(step: String) throws {
        for bytes: [UInt8] in [[1], [2]] {
            try FileAccess.makeFolders("\(path).new")
            #expect(save(bytes) == false)
            #expect(file.failure != nil && stored != bytes)
            FileContents.removeDirectory("\(path).new")
            if step == "refresh" { file.refresh() } else { file.flush() }
            #expect(loop.turn { file.failure == nil })
            #expect(stored == bytes)
        }
    }
}
