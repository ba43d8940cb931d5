// Which changes of claims reach the disk at once, and so survive a crash.

import Foundation
import PikoBase
import PikoGossip
import PikoOwners
import PikoReactor
import PikoTelemetry
import Testing

@testable import PikoFeatureSeam
@testable import PikoSupervisor

private final class NoSink: LogSink {
    override func write(_ line: Span<UInt8>) -> Bool { true }
}

@Suite final class ClaimStoreTests {
    private let state: StateFolder
    private let store: ClaimStore
    private let folder = NSTemporaryDirectory() + "piko-leases-\(UUID())"

    init() throws {
        state = StateFolder(try Loop(backend: .epoll), log: Logger(settings: LogSettings(), clock: { 0 }, sink: NoSink()))
        state.path = { [folder] in folder }
        try FileAccess.makeFolders(folder)
        store = ClaimStore(in: state, cluster: { nil })
    }

    deinit { try? FileManager.default.removeItem(atPath: folder) }

    /// What the file holds after the saves that the store has asked for.
    private func saved() throws -> [Claim] {
        store.file.flush()
        let bytes = try FileContents.readFile("\(folder)/\(StateFormat.leases.name)", bytesMax: 1 << 20)
        let lines = ClaimFile.parse(bytes)?.claims ?? []
        // The first line states the file's size.
        return Array(lines.dropFirst())
    }

    private func grant(to endpoint: String, round: UInt32) -> Claim {
        let now = ClaimStore.now + UInt64(round)
        let claim = Claim(name: .host("shop.test"), endpoint: endpoint, holder: 7, round: round, granted: now, heldUntil: now / 1_000 + 600)
        store.merge([claim])
        return claim
    }

    @Test(arguments: [false, true])
    func everyGrantAndReleaseIsSavedAtOnce(isReleasedByAPeer: Bool) throws {
        for round: UInt32 in 0..<2 {
            var claim = grant(to: "web-\(round)", round: round)
            #expect(try saved() == [claim])
            if isReleasedByAPeer {
                claim.isReleased = true
                store.merge([claim])
            } else {
                store.change { index, now in _ = index.release(claim.name, now: now) }
            }
            let releases = try saved().map(\.isReleased)
            #expect(releases == [true])
        }
    }

    @Test func aRenewalWaitsForTheRegularSave() throws {
        let claim = grant(to: "web", round: 0)
        #expect(try saved() == [claim])
        var renewed = claim
        renewed.heldUntil += 600
        store.merge([renewed])
        #expect(try saved() == [claim])
        store.saveRenewals()
        #expect(try saved() == [renewed])
    }
}
