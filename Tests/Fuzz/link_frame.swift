// Fuzz driver of a link between nodes. The unit tests compile this file too, and replay its corpus.
//
// Input: the size of the pieces, then what the peer sends. However that is split, the link's users must see the same. Nothing may be served
// before a good proof, and nothing may be left after the end.

import PikoMemory
import PikoReactor

@testable import PikoTransport

enum LinkFuzz {
    private enum Event: Equatable {
        case proved, quiet, malformed
        case began(UInt16, [UInt8])
        case byte(UInt16, UInt8)
        case ended(UInt16)
        case failed(UInt16)
    }

    /// Some bytes make it act on their channel, as a real user does from within a callback.
    private final class User: ChannelDelegate, RelayLinkDelegate {
        var events: [Event] = []

        func link(_ link: RelayLink, accepted channel: LinkChannel, introduction: Span<UInt8>) {
            events.append(.began(channel.slot, [UInt8](copying: introduction)))
            if introduction[0] != 1 { channel.delegate = self }
        }

        func link(_ link: RelayLink, reuses channel: LinkChannel, introduction: Span<UInt8>) -> Bool { introduction[0] == 0 }

        func link(_ link: RelayLink, acceptsProof proof: Span<UInt8>) -> Bool {
            if proof[0] == 42 { events.append(.proved) }
            return proof[0] == 42
        }

        func linkFellQuiet(_ link: RelayLink) { events.append(.quiet) }
        func linkEnded(_ link: RelayLink, isMalformed: Bool) { if isMalformed { events.append(.malformed) } }

        override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
            for byte in [UInt8](copying: bytes.span) where channel.delegate != nil {
                events.append(.byte(slot(channel), byte))
                switch byte {
                case 1: channel.pauseReading()
                case 2: channel.resumeReading()
                case 3: channel.finish()
                case 4: channel.close()
                case 5: channel.write(answer.span)
                default: break
                }
            }
        }

        override func channelEnded(_ channel: Channel) { events.append(.ended(slot(channel))) }
        override func channelFailed(_ channel: Channel, error: ChannelError) { events.append(.failed(slot(channel))) }

        private func slot(_ channel: Channel) -> UInt16 { (channel as? LinkChannel)?.slot ?? 0 }
    }

    private static let answer = [UInt8](repeating: 0, count: 200_000)

    /// What went wrong with this input, or nil.
    static func failure(of input: [UInt8]) -> String? {
        let stream = Array(input.dropFirst())
        guard let whole = events(of: stream, step: stream.count + 1), let split = events(of: stream, step: Int(input.first ?? 0) + 1)
        else { return "channels or windows outlived the link" }
        guard whole == split else { return "the pieces changed what the users saw" }
        let beforeProof = whole.prefix { $0 != .proved && $0 != .malformed && $0 != .failed(0) }
        return beforeProof.isEmpty ? nil : "served without a proof"
    }

    private static func events(of stream: [UInt8], step: Int) -> [Event]? {
        let carrier = Channel()
        let user = User()
        let link = RelayLink(toNode: carrier, delegate: user)
        let own = link.open()
        own?.delegate = user
        own?.begin { $0.append(UInt8(0)) }
        own?.write(answer.span)
        for start in stride(from: 0, to: stream.count, by: step) {
            var piece = Array(stream[start..<min(start + step, stream.count)])
            var bytes = piece.mutableSpan
            link.channel(carrier, received: &bytes)
        }
        link.abort()
        carrier.delegate = nil
        return link.channelCount == 0 && link.excessBytes == 0 ? user.events : nil
    }
}

#if FUZZING
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzLink(_ bytes: UnsafePointer<UInt8>, _ count: Int) -> Int32 {
    if let failure = LinkFuzz.failure(of: Array(UnsafeBufferPointer(start: bytes, count: count))) { fatalError(failure) }
    return 0
}
#endif
