// Fuzz driver of what a client sends up to the end of its TLS ClientHello. The tests of Wire compile this file too (by a symbolic link)
// and replay the corpus through `ClientHelloFuzz`.
//
// Input: a connection's first bytes. They must give the same result whole and in pieces, and a name must be safe to log and look up.

import PikoWire

enum ClientHelloFuzz {
    /// What a connection's start came to.
    struct Reading: Equatable {
        var answers: [UInt8] = []
        var hello: ClientHello?
        var error: ClientHelloError?
    }

    /// Feeds the input in pieces, as a worker does.
    static func read(_ pieces: [ArraySlice<UInt8>]) -> Reading {
        var opening = TLSOpening(answersPostgres: true)
        var reading = Reading()
        var received: [UInt8] = []
        do throws(ClientHelloError) {
            for piece in pieces {
                received += piece
                var step = try opening.next(received.span)
                while case .answer(let byte) = step {
                    reading.answers.append(byte)
                    received.removeFirst(TLSOpening.requestBytes)
                    step = try opening.next(received.span)
                }
                guard case .hello(let hello) = step else { continue }
                reading.hello = hello
                break
            }
        } catch {
            reading.error = error
        }
        return reading
    }

    /// What went wrong with this input; nil when nothing did.
    static func failure(of input: [UInt8]) -> String? {
        let whole = read([input[...]])
        for size in [1, 7, 1_460] {
            let pieces = stride(from: 0, to: input.count, by: size).map { input[$0..<min($0 + size, input.count)] }
            if read(pieces) != whole { return "pieces of \(size) bytes give another result" }
        }
        if whole.answers.count > 2 { return "more than two answers" }
        if whole.hello == nil, whole.error == nil, input.count > ClientHelloReader.wireBytesMax + 32 { return "waits beyond the limit" }
        guard let name = whole.hello?.serverName else { return nil }
        let isSafe = name.utf8.allSatisfy { "abcdefghijklmnopqrstuvwxyz0123456789-._".utf8.contains($0) }
        return isSafe && (1...253).contains(name.utf8.count) ? nil : "the name is no host name"
    }
}

#if FUZZING
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzClientHello(_ bytes: UnsafePointer<UInt8>, _ count: Int) -> Int32 {
    if let failure = ClientHelloFuzz.failure(of: Array(UnsafeBufferPointer(start: bytes, count: count))) {
        fatalError(failure)
    }
    return 0
}
#endif
