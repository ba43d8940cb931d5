// Which listener in the cluster gets a sticky request, as a table; and the cookie that names it.

import PikoBase
import PikoControl
import Testing

@testable import PikoWorker

private let start = Instant(nanoseconds: 1_000_000_000_000)
private let left = ListenerSession.Disconnect(at: start, deadline: start + .seconds(2))

private func session(_ number: UInt64, _ listener: UInt32, at node: String?, hasLeft: Bool = false) -> ListenerSession {
    ListenerSession(agent: number << 32, listener: listener, node: node, disconnect: hasLeft ? left : nil)
}

@Suite struct ListenerChoiceTests {
    struct Row: Sendable, CustomTestStringConvertible {
        var name: String
        var sessions: [ListenerSession]
        var states: [UInt64: SessionState] = [:]
        var affinity = Affinity.agent(session: 1, listener: 7)
        var isForwarded = false
        var mayWait = true
        var longWait = Duration.zero
        var milliseconds = 0
        var wanted: ListenerChoice.Outcome
        var testDescription: String { name }
    }

    static let own = session(1, 7, at: "x")
    static let ownLeft = session(1, 7, at: "x", hasLeft: true)
    static let ownLeftHere = session(1, 7, at: nil, hasLeft: true)
    static let ownAgain = session(3, 7, at: "y")
    static let other = session(2, 8, at: nil)

    static let rows: [Row] = [
        Row(name: "another node's listener beats a local one", sessions: [other, own], wanted: .use(own)),
        Row(name: "a new client stays at its node", sessions: [own, other], affinity: .none, wanted: .use(other)),
        Row(name: "a new client waits for nobody", sessions: [ownLeft, other], affinity: .none, wanted: .use(other)),
        Row(name: "a departure is awaited", sessions: [other, ownLeft], milliseconds: 1_999, wanted: .wait(ownLeft)),
        Row(name: "until its deadline", sessions: [other, ownLeft], milliseconds: 2_000, wanted: .use(other)),
        Row(name: "or for longer", sessions: [other, ownLeft], longWait: .seconds(25), milliseconds: 24_999, wanted: .wait(ownLeft)),
        Row(name: "which ends too", sessions: [other, ownLeft], longWait: .seconds(25), milliseconds: 25_000, wanted: .use(other)),
        Row(name: "unless there is no room", sessions: [other, ownLeft], mayWait: false, wanted: .use(other)),
        Row(name: "a listener that is back", sessions: [other, ownAgain, ownLeft], wanted: .use(ownAgain)),
        Row(name: "a missing session is awaited", sessions: [other, own], states: [1: .missing], wanted: .wait(own)),
        Row(name: "a doubtful node is tried", sessions: [other, own], states: [1: .suspect], wanted: .use(own)),
        Row(name: "after the listener's other node", sessions: [own, ownAgain], states: [1: .suspect], wanted: .use(ownAgain)),
        Row(name: "failover", sessions: [other, own], states: [1: .failed], wanted: .use(other)),
        Row(name: "a silent session comes last", sessions: [own, other], states: [1: .silent], wanted: .use(other)),
        Row(name: "but it comes", sessions: [own, other], states: [1: .silent, 2: .failed], wanted: .use(own)),
        Row(name: "nothing is left", sessions: [own, other], states: [1: .failed, 2: .failed], wanted: .none),
        Row(name: "no second hop", sessions: [own, other], isForwarded: true, wanted: .use(other)),
        Row(name: "data connections don't count", sessions: [own, ownAgain], isForwarded: true, wanted: .none),
        Row(name: "its old node declines", sessions: [other, ownAgain, ownLeftHere], isForwarded: true, wanted: .wait(ownLeftHere)),
        Row(name: "for a second", sessions: [other, ownLeftHere], isForwarded: true, milliseconds: 1_000, wanted: .use(other)),
    ]

    @Test(arguments: rows)
    func chooses(_ row: Row) {
        let choice = ListenerChoice(
            list: ListenerList(row.sessions, isComplete: true), affinity: row.affinity, isForwarded: row.isForwarded, mayWait: row.mayWait,
            now: start + .milliseconds(row.milliseconds), longWait: row.longWait)
        #expect(choice.choose { row.states[$0.agent >> 32] ?? ($0.node == nil ? .near : .ready) } == row.wanted)
    }

    private func listener(of client: UInt64, at entry: UInt32, among listeners: [UInt32]) -> UInt32? {
        let sessions = listeners.map { session(UInt64($0 + entry), $0, at: $0 == entry ? nil : "n\($0)") }
        let list = ListenerList(sessions, isComplete: true)
        let choice = ListenerChoice(list: list, affinity: .client(client), isForwarded: false, mayWait: true, now: start)
        guard case .use(let chosen) = choice.choose({ $0.node == nil ? .near : .ready }) else { return nil }
        return chosen.listener
    }

    @Test func allNodesAgreeOnAnAddressAndOnlyTheClientsOfALostListenerMove() {
        var used: Set<UInt32?> = []
        for client in (1...200).map({ UInt64($0) &* 0x9e37_79b9_7f4a_7c15 }) {
            let first = listener(of: client, at: 1, among: [1, 2, 3])
            used.insert(first)
            for entry: UInt32 in 2...4 { #expect(listener(of: client, at: entry, among: [3, 2, 1]) == first) }
            if first != 3 { #expect(listener(of: client, at: 2, among: [1, 2]) == first) }
        }
        #expect(used == [1, 2, 3])
    }

    @Test func anIncompleteListDecidesOnlyForACookieThatItKnows() {
        let list = ListenerList([Self.own, Self.other], isComplete: false)
        let affinities: [Affinity] = [.agent(session: 9, listener: 7), .agent(session: 9, listener: 9), .client(1), .none]
        let found = affinities.map { ListenerChoice(list: list, affinity: $0, isForwarded: false, mayWait: true, now: start).isDecisive }
        #expect(found == [true, false, false, false])
    }

    @Test(
        arguments: [
            ("c=1f-2", Affinity.agent(session: 31, listener: 2)), ("a=1;  c=A;", .agent(session: 10, listener: 0)),
            ("c=; c=x; c=3-x", .agent(session: 3, listener: 0)), ("c=3-", .agent(session: 3, listener: 0)),
            ("c=1-2; c=3-4; c=x", .agent(session: 3, listener: 4)),
            ("", nil), (" ; ;", nil), ("c", nil), ("c=-1", nil), ("cc=1", nil), ("a=c=1", nil), ("c=123456789", nil),
        ] as [(String, Affinity?)])
    func readsCookies(_ text: String, _ wanted: Affinity?) {
        let bytes = Array(text.utf8)
        let found = AffinityCookie.read(Array("c".utf8), in: bytes.span)
        #expect(found == wanted)
    }
}
