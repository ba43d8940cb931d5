// Which link between nodes carries a request, and which proofs keep a link open.

import PikoBase
import PikoReactor
import PikoServerSettings
import Testing

@testable import PikoWorker

private final class Link: StreamLink {
    var state: LinkLoad
    var isIdle = false

    init(_ state: LinkLoad) { self.state = state }

    func load() -> LinkLoad { state }

    func serves(_ share: LinkShare) -> Bool { share == .endpoint("0") }
}

@Suite struct NodeLinkRulesTests {
    private let places = LinkPlaces<Link>()

    @Test func allOwnersShareTheFirstLinkWhileItIsFree() {
        let first = Link(.free)
        #expect(places.choose(for: .endpoint("0")).wantsAnother && places.add(first))
        for owner in 0..<UInt8(50) {
            let choice = places.choose(for: .endpoint("\(owner)"))
            #expect(choice.link === first && !choice.wantsAnother)
        }
    }

    @Test(arguments: [true, false]) func oneOwnerTakesOnlyHalfOfTheLinks(fillsThem: Bool) {
        while places.choose(for: .endpoint("0")).wantsAnother, places.add(Link(fillsThem ? .full : .busy)) {}
        #expect(places.all.count == 4)
        #expect((places.choose(for: .endpoint("0")).link == nil) == fillsThem)
        // This includes the one owner in 35 that has the same places.
        #expect((1...200).allSatisfy { places.choose(for: .endpoint("\($0)")).wantsAnother })
        while places.add(Link(.free)) {}
        #expect(places.all.count == 8)
        #expect(places.choose(for: .endpoint("0")).link?.state != .free)
        let served = (1...UInt8(200)).count { places.choose(for: .endpoint("\($0)")).link?.state == .free }
        #expect(served == 200)
    }

    @Test func aTenantsEndpointsShareTheirPlacesButTheOperatorsDoNot() {
        let owners = OwnerMap(ServerConfig())
        #expect(LinkShare("web", owners) != LinkShare("files", owners))
        #expect(LinkShare("acme/web", owners) == LinkShare("acme/files", owners))
        #expect(LinkShare("acme/web", owners) != LinkShare("beta/web", owners))
    }

    @Test func aSlowTransferKeepsALinkBusyUntilItEndsOrRests() {
        let start = Instant(nanoseconds: 0)
        var transfers = LinkTransfers(now: start)
        func isBusy(after seconds: Int) -> Bool { transfers.isBusy(now: start + .seconds(seconds)) }
        #expect(!isBusy(after: 1))
        transfers.reported(slot: 1, now: start + .seconds(1))
        transfers.ended(slot: 2)
        #expect(isBusy(after: 10))
        #expect(!isBusy(after: 11))
        transfers.reported(slot: 2, now: start + .seconds(12))
        #expect(isBusy(after: 13))
        transfers.ended(slot: 2)
        #expect(!isBusy(after: 14))
    }

    @Test(arguments: [(1, false), (50, true)]) func finishedTransfersCountOnlyIfTheyAreFrequent(count: Int, isBusy: Bool) {
        let start = Instant(nanoseconds: 0)
        var transfers = LinkTransfers(now: start)
        for _ in 0..<count { transfers.reported(slot: nil, now: start) }
        let verdict = transfers.isBusy(now: start + .seconds(1))
        #expect(verdict == isBusy)
    }

    @Test func eachOwnersStreamsHaveTheirOwnLinksUpToALimit() {
        let links = StreamLinks<Link>()
        func link(for owner: Int, dialed state: LinkLoad = .free) -> Link? {
            switch links.choose(for: .endpoint("\(owner)"), dialing: 0) {
            case .use(let link): link
            case .dial: links.add(Link(state), for: .endpoint("\(owner)")) ? links.all.last : nil
            case .common: nil
            }
        }
        for _ in 0..<10 { _ = link(for: 0, dialed: .busy) }
        #expect(links.all.count == 4)
        let own = (1...28).compactMap { link(for: $0) }
        #expect(Set(own.map { ObjectIdentifier($0) }).count == 28 && link(for: 1) === own[0])
        for owner in 29..<99 { #expect(link(for: owner)?.state != .busy) }
        #expect(links.all.count == 32)
        own[5].isIdle = true
        #expect(link(for: 99) === own[5])
    }

    /// The owner's other links may be broken too, so the stream takes none of them.
    @Test(arguments: [(1, 0, true), (3, 28, true), (4, 0, false), (1, 31, false)])
    func aStreamThatFoundABrokenLinkGetsANewOneWithinTheLimits(own: Int, dialing: Int, dials: Bool) {
        let links = StreamLinks<Link>()
        for _ in 0..<own { _ = links.add(Link(.free), for: .endpoint("0")) }
        switch links.choose(for: .endpoint("0"), dialing: dialing, isFresh: true) {
        case .use: Issue.record("it took an old link")
        case .dial: #expect(dials)
        case .common: #expect(!dials)
        }
    }

    /// A dead path, a busy peer that has closed its window, a slow path, and a path that comes back.
    @Test(
        arguments: [
            ([5, 5, 5], [9, 9, 9], true), ([5, 5, 5, 5], [0, 0, 0, 9], false), ([5, 6, 7, 8], [9, 9, 9, 9], false),
            ([5, 5, 6, 6], [9, 9, 9, 9], false),
        ] as [([UInt64], [Int], Bool)])
    func onlyLostBytesMakeALinkSilent(marks: [UInt64], underWay: [Int], isSilent: Bool) {
        var watch = LinkSilence()
        let verdicts = zip(marks, underWay).map { watch.isSilent(acknowledged: $0, underWay: $1) }
        #expect(verdicts.contains(true) == isSilent)
    }

    /// Lost on the path, refused by this machine, and held back by a busy peer's window.
    @Test(arguments: [(0, 65_535, 9), (9, 65_535, 9), (9, 0, 0), (4, 0, 5)])
    func unsentBytesCountOnlyWhileThePeerHasRoom(unsent: Int, peerWindow: Int, underWay: Int) {
        var state = SendState()
        state.unacknowledged = 9
        state.unsent = unsent
        state.peerWindow = peerWindow
        #expect(LinkSilence.bytesUnderWay(state) == underWay)
    }

    @Test func aProofHoldsForOneEndWhileItsKeyIsListed() throws {
        let end = LinkKeys.End(binding: [1, 2, 3], isServer: false)
        let keys = LinkKeys(clusterKeys: [[1], [2]])
        let proof = try #require(keys.proof(of: end))
        #expect(LinkKeys(clusterKeys: [[2], [1]]).accepts(proof, of: end))
        #expect(!LinkKeys(clusterKeys: [[2]]).accepts(proof, of: end))
        #expect(!keys.accepts(proof, of: end.other))
        #expect(!keys.accepts(proof, of: LinkKeys.End(binding: [1, 2, 4], isServer: false)))
        #expect(!keys.accepts(proof, of: LinkKeys.End(binding: nil, isServer: false)))
    }
}
