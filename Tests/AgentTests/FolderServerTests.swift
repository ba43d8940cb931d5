// The server of a shared folder, with a stream that breaks.

import Glibc
import PikoBase
import PikoReactor
import PikoTestKit
import Testing

@testable import PikoAgent

@Suite struct FolderServerTests {
    /// A stream over the loop's limit drops writes and stays writable, as one does whose send has just failed.
    @Test func stopsReadingForABrokenStream() throws {
        let folder = "/tmp/piko-folder-\(getpid())"
        try FileContents.makePrivateDirectory(folder)
        let file = unsafe open(folder + "/long", O_CREAT | O_WRONLY, 0o600)
        defer { _ = unsafe (close(file), unlink(folder + "/long"), rmdir(folder)) }
        // Reading all of this sparse file takes minutes.
        try #require(ftruncate(file, 1 << 40) == 0)
        var limits = LoopLimits()
        limits.outputBytesMax = 100_000
        let loop = try Loop(backend: .epoll, limits: limits)
        let server = try FolderServer(folder, environment: [:])
        try server.start(loop)
        let client = try Stream(loop, connectToUnix: String(server.address.dropFirst("unix:".count)))
        let recorder = RecordingDelegate()
        client.delegate = recorder
        let request = Array("GET /long HTTP/1.1\r\nHost: a\r\n\r\n".utf8)
        client.write(request.span)
        client.resumeReading()
        let deadline = SystemClock.now + .seconds(30)
        #expect(loop.turn { recorder.hasEnded || recorder.failure != nil } && SystemClock.now < deadline)
        client.closeNow()
        withExtendedLifetime(server) {}
    }
}
