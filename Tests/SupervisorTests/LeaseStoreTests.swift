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

@Suite final class LeaseStoreTests {
    private let state: StateFolder
    private let store: LeaseStore
    private let folder = NSTemporaryDirectory() + "piko-leases-\(UUID())"

    init() throws {
        state = StateFolder(try Loop(backend: .epoll), log: Logger(settings: LogSettings(), clock: { 0 }, sink: NoSink()))
        state.path = { [folder] in folder }
        try FileAccess.makeFolders(folder)
        store = LeaseStore(in: state, cluster: { nil })
    }

    deinit { try? FileManager.default.removeItem(atPath: folder) }

    /// What the file holds after the saves that the store has asked for.
    private func saved() throws -> [Lease] {
        store.file.flush()
        let bytes = try FileContents.readFile("\(folder)/\(StateFormat.leases.name)", bytesMax: 1 << 20)
        let lines = LeaseFile.parse(bytes)?.leases ?? []
        // The first line states the file's size.
        return Array(lines.dropFirst())
    }

    private func grant(to endpoint: String, round: UInt32) -> Lease {
        let now = LeaseStore.now + UInt64(round)
        let lease = Lease(name: .host("shop.test"), endpoint: endpoint, holder: 7, round: round, granted: now, heldUntil: now / 1_000 + 600)
        store.merge([lease])
        return lease
    }

    @Test(arguments: [false, true])
    func everyGrantAndReleaseIsSavedAtOnce(isReleasedByAPeer: Bool) throws {
        for round: UInt32 in 0..<2 {
            var lease = grant(to: "web-\(round)", round: round)
            #expect(try saved() == [lease])
            if isReleasedByAPeer {
                lease.isReleased = true
                store.merge([lease])
            } else {
                store.change { book, now in _ = book.release(lease.name, now: now) }
            }
            let releases = try saved().map(\.isReleased)
            #expect(releases == [true])
        }
    }

    @Test func aRenewalWaitsForTheRegularSave() throws {
        let lease = grant(to: "web", round: 0)
        #expect(try saved() == [lease])
        var renewed = lease
        renewed.heldUntil += 600
        store.merge([renewed])
        #expect(try saved() == [lease])
        store.saveRenewals()
        #expect(try saved() == [renewed])
    }
}
