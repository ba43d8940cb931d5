// Links between workers: slots that are used again, back-pressure, every kind of end, and malformed frames.
import Glibc
import PikoBase
import PikoMemory
import PikoReactor
import PikoTestKit
import Testing

@testable import PikoTransport

/// Writes down what a link says, and gives each accepted channel a recorder.
private final class LinkUser: RelayLinkDelegate {
    var accepted: [(channel: LinkChannel, user: RecordingDelegate)] = []
    var introductions: [String] = []
    var reuses = true
    var wasMalformed: Bool?

    func link(_ link: RelayLink, accepted channel: LinkChannel, introduction: Span<UInt8>) {
        let user = RecordingDelegate()
        channel.delegate = user
        accepted.append((channel, user))
        introductions.append(String(decoding: [UInt8](copying: introduction), as: UTF8.self))
    }

    func link(_ link: RelayLink, reuses channel: LinkChannel, introduction: Span<UInt8>) -> Bool {
        if reuses { introductions.append(String(decoding: [UInt8](copying: introduction), as: UTF8.self)) }
        return reuses
    }

    func link(_ link: RelayLink, acceptsProof proof: Span<UInt8>) -> Bool { [UInt8](copying: proof) == [42] }
    func linkFellQuiet(_ link: RelayLink) {}
    func linkEnded(_ link: RelayLink, isMalformed: Bool) { wasMalformed = isMalformed }
}

/// Both ends of a link.
private struct LinkPair {
    let loop: Loop
    let near: RelayLink
    let far: RelayLink
    let farSocket: Stream
    let nearUser = LinkUser()
    let farUser = LinkUser()

    init() throws {
        loop = try Loop(backend: .epoll)
        let (left, right) = try streamPair(loop)
        near = RelayLink(left, delegate: nearUser)
        far = RelayLink(right, delegate: farUser)
        farSocket = right
    }

    /// Opens a channel, and waits until the far end has accepted it.
    func open(_ client: String = "a") throws -> (channel: LinkChannel, user: RecordingDelegate) {
        let (channel, user, count) = (try #require(near.open()), RecordingDelegate(), farUser.accepted.count)
        channel.delegate = user
        channel.request("?", for: client)
        try #require(loop.turn { farUser.accepted.count > count })
        return (channel, user)
    }
}

extension LinkChannel {
    fileprivate func send(_ text: String) { write(text.utf8Span.span) }

    fileprivate func request(_ text: String, for client: String) {
        begin { $0.append(client) }
        send(text)
    }
}

@Suite struct RelayLinkTests {
    @Test func bothSidesOpenTheSameSlotNumber() throws {
        let pair = try LinkPair()
        let (_, user) = try pair.open()
        let (back, backUser) = (try #require(pair.far.open()), RecordingDelegate())
        back.delegate = backUser
        back.request("request", for: "b")
        pair.farUser.accepted[0].channel.send("response")
        #expect(pair.loop.turn { user.text == "response" && pair.nearUser.accepted.first?.user.text == "request" })
        #expect(backUser.bytes.isEmpty)
    }

    @Test func serialNumbersStartAgain() throws {
        let pair = try LinkPair()
        pair.near.serial = .max - 2
        for _ in 0..<4 {
            let (_, user) = try pair.open()
            pair.farUser.accepted.last?.channel.send("response")
            #expect(pair.loop.turn { user.text == "response" })
        }
        #expect(pair.near.serial == 2)
    }

    @Test func aChannelServesTheNextClientUnlessItsUserRefuses() throws {
        let pair = try LinkPair()
        let (channel, user) = try pair.open()
        channel.request("2", for: "b")
        #expect(pair.loop.turn { pair.farUser.accepted[0].user.text == "?2" })
        pair.farUser.reuses = false
        channel.request("3", for: "c")
        #expect(pair.loop.turn { pair.farUser.accepted.last?.user.text == "3" })
        #expect(pair.farUser.introductions == ["a", "b", "c"])
        #expect(pair.farUser.accepted[0].user.failure == .reset && user.failure == nil)
    }

    @Test func lateBytesAndALateCloseDoNotReachTheNextExchange() throws {
        let pair = try LinkPair()
        let (channel, user) = try pair.open()
        pair.farUser.accepted[0].channel.send("for the first client")
        pair.farUser.accepted[0].channel.close()
        channel.request("2", for: "b")
        try #require(pair.loop.turn { pair.farUser.accepted.count == 2 })
        pair.farUser.accepted[1].channel.send("answer")
        #expect(pair.loop.turn { user.text == "answer" })
        #expect(!user.hasEnded && user.failure == nil)
    }

    @Test func aPausedReaderStopsOnlyItsOwnWriter() throws {
        let pair = try LinkPair()
        let (slow, slowUser) = try pair.open()
        let (_, quickUser) = try pair.open()
        slow.pauseReading()
        let (writer, writerUser) = pair.farUser.accepted[0]
        let piece = [UInt8](repeating: 7, count: 16_384)
        var written = 0
        repeat {
            while writer.isWritable {
                writer.write(piece.span)
                written += piece.count
            }
            try #require(pair.loop.turn { slowUser.bytes.count == written } && written < 1_000_000)
        } while writer.isWritable
        #expect(written == 262_144)
        pair.farUser.accepted[1].channel.send("quick")
        #expect(pair.loop.turn { quickUser.text == "quick" } && !writer.isWritable)
        let drains = writerUser.drains
        slow.resumeReading()
        #expect(pair.loop.turn { writerUser.drains > drains } && writer.isWritable)
    }

    @Test func aCongestedLinkStopsTransfersAndWakesThemAll() throws {
        let pair = try LinkPair()
        for _ in 0..<3 { _ = try pair.open() }
        let piece = [UInt8](repeating: 7, count: 200_000)
        let (first, second, small) = (pair.farUser.accepted[0], pair.farUser.accepted[1], pair.farUser.accepted[2])
        first.channel.write(piece.span)
        second.channel.write(piece.span)
        #expect(!first.channel.isWritable && !second.channel.isWritable && small.channel.isWritable)
        #expect(pair.loop.turn { first.user.drains == 1 && second.user.drains == 1 })
    }

    @Test func aHalfCloseAResetAndACloseArriveAsSuch() throws {
        let pair = try LinkPair()
        let ends = try (0..<3).map { _ in try pair.open() }
        ends[0].channel.finish()
        ends[1].channel.abort()
        ends[2].channel.close()
        let users = pair.farUser.accepted.map(\.user)
        #expect(pair.loop.turn { users[2].failure == .carrierLost })
        #expect(users.map(\.hasEnded) == [true, false, true] && users[0].failure == nil && users[1].failure == .reset)
        pair.farUser.accepted[0].channel.send("after the half-close")
        #expect(pair.loop.turn { ends[0].user.text == "after the half-close" })
    }

    @Test(arguments: [nil, FailureCause.noAgent, .draining, .clientTimeout])
    func aResetBringsItsCause(cause: FailureCause?) throws {
        let pair = try LinkPair()
        let (channel, _) = try pair.open()
        channel.cutCause = cause
        channel.abort()
        let far = pair.farUser.accepted[0]
        #expect(pair.loop.turn { far.user.failure == .reset })
        #expect(far.channel.cutCause == cause)
    }

    @Test func aRelayPassesACauseOnAndBlamesNeitherSide() throws {
        let (first, second) = (try LinkPair(), try LinkPair())
        let (visitor, service) = (try first.open().channel, try second.open().channel)
        var ended: RelayOutcome?
        let relay = Relay(first.farUser.accepted[0].channel, service) { ended = $0 }
        relay.start()
        visitor.cutCause = .draining
        visitor.abort()
        #expect(first.loop.turn { ended != nil })
        #expect(ended?.endedBy == .gateway && ended?.cause == .draining)
        #expect(second.loop.turn { second.farUser.accepted[0].channel.cutCause == .draining })
    }

    @Test func onlyASilentPeerHasTheCauseOfATimeout() {
        let channel = Channel()
        #expect(channel.cutCause(after: .system(ETIMEDOUT)) == nil)
        channel.timeoutCause = .tunnelLost
        let errors: [ChannelError] = [.system(ETIMEDOUT), .system(EHOSTUNREACH), .system(ECONNRESET), .reset, .truncated]
        #expect(errors.map(channel.cutCause) == [.tunnelLost, .tunnelLost, nil, nil, nil])
    }

    @Test func theDeathOfAWorkerResetsEveryChannel() throws {
        let pair = try LinkPair()
        let (channel, user) = try pair.open()
        pair.farSocket.closeNow()
        #expect(pair.loop.turn { user.failure == .reset })
        #expect(channel.cutCause == .workerFailed)
        #expect(!user.hasEnded && pair.nearUser.wasMalformed == false && pair.near.open() == nil)
    }

    @Test func theLastWordFollowsEveryRequest() throws {
        let pair = try LinkPair()
        try #require(pair.near.open()).request("?", for: "a")
        pair.near.sayLast()
        #expect(pair.loop.turn { pair.far.isQuiet } && pair.farUser.accepted.count == 1 && pair.near.open() == nil)
    }

    @Test func aFullLinkOpensNothingUntilASlotIsFree() throws {
        let pair = try LinkPair()
        let channels = (0..<LinkFrame.slotsMax).compactMap { _ in pair.near.open() }
        #expect(channels.count == LinkFrame.slotsMax && pair.near.open() == nil)
        channels[5].abort()
        #expect(pair.near.open()?.slot == 5)
    }

    /// A `begin` for the client "a" and the data "hi", in slot 258 with serial 7.
    private static let recorded: [UInt8] = [1, 1, 2, 1, 7, 0, 0, 0, 1, 0, 0, 0, 97, 2, 1, 2, 1, 7, 0, 0, 0, 2, 0, 0, 0, 104, 105]

    private func feed(_ pieces: [[UInt8]]) throws -> LinkUser {
        let pair = try LinkPair()
        for var piece in pieces {
            var bytes = piece.mutableSpan
            pair.far.channel(pair.farSocket, received: &bytes)
        }
        return pair.farUser
    }

    @Test func framesMayBeSplitAnywhere() throws {
        let splits = Self.recorded.indices.map { [Array(Self.recorded[..<$0]), Array(Self.recorded[$0...])] }
        for pieces in splits + [Self.recorded.map { [$0] }] {
            let user = try feed(pieces)
            #expect(user.introductions == ["a"] && user.accepted.first?.user.text == "hi" && user.accepted.first?.channel.slot == 258)
        }
    }

    /// Unknown kinds, a proof, an unknown side, a `begin` from the wrong side, an empty or long introduction, and no data after `begin`.
    @Test(arguments: [(0, 0), (0, 9), (0, 8), (1, 2), (1, 0), (8, 0), (9, 2), (13, 4)] as [(Int, UInt8)])
    func aMalformedFrameEndsTheLink(place: Int, value: UInt8) throws {
        var bytes = Self.recorded
        bytes[place] = value
        let user = try feed([bytes])
        #expect(user.wasMalformed == true && user.accepted.isEmpty)
    }
}

/// A connection to a node that is 80 ms away, and takes whatever is written.
private final class DistantNode: Channel {
    override var isWritable: Bool { true }

    override var sendState: SendState? {
        var state = SendState()
        state.roundTrip = .milliseconds(80)
        return state
    }

    func deliver(_ bytes: [UInt8]) {
        var copy = bytes
        var span = copy.mutableSpan
        delegate?.channel(self, received: &span)
    }
}

private func frame(_ kind: LinkFrame.Kind, slot: UInt16 = 0, _ payload: [UInt8] = [], length: Int? = nil) -> [UInt8] {
    let header = LinkFrame(kind: kind, slot: slot, serial: 1, length: UInt32(length ?? payload.count)).encoded
    return [UInt8](copying: header.span) + payload
}

private func request(slot: UInt16) -> [UInt8] { frame(.begin, slot: slot, [0]) + frame(.data, slot: slot, [63]) }

@Suite struct NodeLinkTests {
    private let node = DistantNode()
    private let user = LinkUser()
    private let link: RelayLink

    init() { link = RelayLink(toNode: node, delegate: user) }

    /// Writes until the channel is full, and returns the bytes.
    private func fill(_ channel: LinkChannel) -> Int {
        let piece = [UInt8](repeating: 0, count: 65_536)
        var written = 0
        while channel.isWritable {
            channel.write(piece.span)
            written += piece.count
        }
        return written
    }

    @Test(arguments: [[], [41], [42, 41]] as [[UInt8]]) func nothingIsServedWithoutAGoodProof(proofs: [UInt8]) {
        node.deliver(proofs.flatMap { frame(.proof, [$0]) } + request(slot: 0))
        #expect(user.wasMalformed == true && user.accepted.isEmpty)
    }

    @Test func aWindowGrowsOnlyByWhatTheReaderTakes() {
        node.deliver(frame(.proof, [42]) + request(slot: 0))
        var windows: [Int] = []
        for _ in 0..<7 {
            let written = fill(user.accepted[0].channel)
            node.deliver(frame(.window, length: written))
            windows.append(written / 1_024)
        }
        #expect(windows == [256, 512, 1_024, 2_048, 4_096, 8_192, 8_192])
    }

    @Test func grownWindowsShareABoundAndStallNobody() {
        node.deliver(frame(.proof, [42]))
        for slot in 0..<UInt16(20) { node.deliver(request(slot: slot) + frame(.window, slot: slot, length: 1 << 30)) }
        let written = user.accepted.map { fill($0.channel) }
        #expect(written.reduce(0, +) <= LinkWindows.excessBytesMax + 20 * LinkWindows.scarceBytes)
        #expect(written.last == LinkWindows.scarceBytes && link.isCongested)
        for (channel, _) in user.accepted { channel.abort() }
        #expect(!link.isCongested && link.channelCount == 0)
    }

    @Test func aWriterThatIgnoresItsWindowLosesOnlyThatExchange() {
        node.deliver(frame(.proof, [42]) + request(slot: 0) + request(slot: 1))
        user.accepted[0].channel.delegate = ChannelDelegate()
        user.accepted[0].channel.pauseReading()
        let piece = frame(.data, [UInt8](repeating: 0, count: 1 << 20))
        for _ in 0..<129 { node.deliver(piece) }
        #expect(link.channelCount == 1 && user.accepted[1].user.failure == nil && user.wasMalformed == nil)
    }

    @Test func damagedFramesInAnyPiecesNeverTrapOrLeak() {
        var random = SeededGenerator(seed: 1)
        var survivors = 0
        for _ in 0..<1_000 {
            let node = DistantNode()
            let user = LinkUser()
            let link = RelayLink(toNode: node, delegate: user)
            var bytes = frame(.proof, [42])
            for _ in 0..<12 {
                let slot = UInt16.random(in: 0..<3, using: &random)
                let kinds: [LinkFrame.Kind] = [.window, .finish, .close, .reset, .last]
                let other = frame(kinds[Int.random(in: 0..<5, using: &random)], slot: slot, length: Int(UInt32.max))
                bytes += Bool.random(using: &random) ? request(slot: slot) : other
            }
            for _ in 0..<2 { bytes[Int.random(in: bytes.indices, using: &random)] ^= 1 << UInt8.random(in: 0..<8, using: &random) }
            let cut = Int.random(in: bytes.indices, using: &random)
            node.deliver(Array(bytes[..<cut]))
            node.deliver(Array(bytes[cut...]))
            if user.wasMalformed == nil { survivors += 1 }
            link.abort()
            #expect(link.channelCount == 0 && link.excessBytes == 0 && user.accepted.allSatisfy { $0.user.failure != nil })
        }
        #expect((100...900).contains(survivors))
    }
}
