// Corners of the kernel where bytes or ends were lost: urgent data, an end that comes together with data.
import Glibc
import PikoBase
import PikoMemory
import PikoReactor
import PikoTestKit
import Testing

/// Sends text from a plain socket; `flags`: MSG_OOB for urgent data.
private func sendPlain(_ descriptor: Int32, _ bytes: [UInt8], _ flags: Int32 = 0) {
    var rest = bytes[...]
    while !rest.isEmpty {
        let sent = rest.withUnsafeBytes { send(descriptor, $0.baseAddress, $0.count, flags | Int32(MSG_NOSIGNAL)) }
        guard sent > 0 else {
            Issue.record("send: \(errno)")
            return
        }
        rest = rest.dropFirst(sent)
    }
}

extension ReactorTests {
    @Suite struct KernelEdges {
        /// The urgent byte itself travels outside of the stream, and is dropped.
        @Test(arguments: backends) func whatFollowsUrgentDataComesAtOnce(_ backend: BackendChoice) throws {
            let loop = try Loop(backend: backend)
            let recorder = Recorder()
            let (stream, descriptor) = try connectedToPlain(loop, recorder)
            defer { close(descriptor) }
            stream.resumeReading()
            for round in 1...3 {
                sendPlain(descriptor, Array("before ".utf8))
                sendPlain(descriptor, [0xFF], Int32(MSG_OOB))
                sendPlain(descriptor, Array("after ".utf8))
                pump(loop, "round \(round)", limit: .seconds(3)) { recorder.bytes.count == round * 13 }
            }
            #expect(String(decoding: recorder.bytes, as: UTF8.self) == "before after before after before after ")
            stream.closeNow()
        }

        /// The same while a pump splices.
        @Test(arguments: backends) func urgentDataDoesNotStopAPump(_ backend: BackendChoice) throws {
            var limits = LoopLimits()
            limits.pipesMax = 4
            let loop = try Loop(backend: backend, limits: limits)
            let (source, descriptor) = try connectedToPlain(loop, Recorder())
            defer { close(descriptor) }
            let far = Recorder()
            let (target, end) = try connectedPair(loop, .tcp, Recorder(), far)
            end.resumeReading()
            #expect(source.pump(to: target))
            source.resumeReading()
            let bulk = randomBytes(60_000, seed: 11)
            var sent: [UInt8] = []
            while loop.counters.pumpBytesSpliced == 0, sent.count < 6_000_000 {
                sendPlain(descriptor, bulk)
                sent += bulk
                pump(loop, "bulk") { far.bytes.count == sent.count }
            }
            #expect(loop.counters.pumpBytesSpliced > 0)
            sendPlain(descriptor, [0xFF], Int32(MSG_OOB))
            sendPlain(descriptor, Array("after".utf8))
            sent += Array("after".utf8)
            pump(loop, "what follows", limit: .seconds(3)) { far.bytes.count == sent.count }
            expectSame(far.bytes, sent)
            for stream in [source, target, end] { stream.closeNow() }
        }

        /// A multishot receive of io_uring misses the end on some kernels (CVE-2026-23473).
        @Test(arguments: backends) func endThatComesWithDataIsToldOnUnixSockets(_ backend: BackendChoice) throws {
            let loop = try Loop(backend: backend)
            for round in 1...300 {
                var pair = try Sockets.pair(.stream)
                let stream = try Stream(loop, adopting: pair.takeFirst())
                let other = pair.takeSecond().take()
                let recorder = Recorder()
                stream.delegate = recorder
                stream.resumeReading()
                loop.runTurn(until: SystemClock.now)
                let sender = Thread {
                    sendPlain(other, [1, 2, 3])
                    shutdown(other, Int32(SHUT_WR))
                }
                pump(loop, "end \(round)", limit: .seconds(3)) { recorder.has("end") }
                sender.join()
                #expect(recorder.bytes == [1, 2, 3])
                close(other)
                stream.closeNow()
                if !recorder.has("end") { break }
            }
        }
    }
}

/// A thread that runs a closure once.
private final class Thread {
    private var thread = pthread_t()

    init(_ body: @escaping @Sendable () -> Void) {
        let box = Unmanaged.passRetained(Box(body))
        pthread_create(
            &thread, nil,
            { argument in
                Unmanaged<Box>.fromOpaque(argument!).takeRetainedValue().body()
                return nil
            }, box.toOpaque())
    }

    func join() { pthread_join(thread, nil) }

    private final class Box {
        let body: @Sendable () -> Void
        init(_ body: @escaping @Sendable () -> Void) { self.body = body }
    }
}
