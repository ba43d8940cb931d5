// What workers hear about the listeners of an endpoint with affinity, and how those travel in notes and messages.

import PikoBase
import PikoControl
import PikoGossip
import Testing

@testable import PikoSupervisor

@Suite struct ListenerSessionsTests {
    private static let start = Instant(nanoseconds: 1_000_000_000_000)
    private let left = ListenerSession.Disconnect(at: start, deadline: start + .seconds(2))
    private let first = ListenerSession(agent: 1, listener: 7, node: nil)
    private let second = ListenerSession(agent: 2, listener: 8, node: "node x")

    private func table(_ sessions: [ListenerSession]) -> ListenerSessions {
        var table = ListenerSessions()
        for session in sessions { table.add(session, of: "e") }
        return table
    }

    private func list(_ table: ListenerSessions) -> ListenerList? { table.list(of: "e") }

    @Test func oneListenerNeedsNoList() {
        #expect(list(table([first, ListenerSession(agent: 3, listener: 7, node: "y")])) == nil)
        #expect(list(table([second, first, second])) == ListenerList([first, second], isComplete: true))
    }

    @Test func aDisconnectLastsUntilItsDeadlineWhoeverStarts() {
        var sessions = table([first, second])
        sessions.remove(first, of: "e", disconnect: left)
        sessions.add(ListenerSession(agent: 3, listener: 8, node: "y"), of: "e")
        sessions.forgetDisconnects(dueAt: Self.start + .seconds(1), reconnectWait: .zero)
        #expect(list(sessions)?.sessions.map(\.disconnect) == [nil, nil, left])

        var restarted = sessions
        restarted.add(ListenerSession(agent: 4, listener: 9, node: nil), of: "e")
        #expect(list(restarted)?.sessions.map(\.agent) == [2, 3, 4, 1])
        sessions.forgetDisconnects(dueAt: left.deadline, reconnectWait: .zero)
        #expect(list(sessions) == nil && !sessions.hasDisconnects)
    }

    @Test(arguments: [(24, true), (25, false)])
    func aLongerWaitKeepsTheDisconnect(seconds: Int, isKept: Bool) {
        var sessions = table([first, second])
        sessions.remove(first, of: "e", disconnect: left)
        sessions.forgetDisconnects(dueAt: Self.start + .seconds(seconds), reconnectWait: .seconds(25))
        #expect(sessions.hasDisconnects == isKept)
    }

    @Test(arguments: [false, true])
    func nobodyWaitsForAListenerThatHasStopped(hasEndedFirst: Bool) {
        let earlier = ListenerSession(agent: 3, listener: first.listener, node: "y")
        let third = ListenerSession(agent: 4, listener: 9, node: nil)
        var sessions = table([first, second, earlier, third])
        sessions.remove(earlier, of: "e", disconnect: left)
        sessions.remove(third, of: "e", disconnect: left)
        if hasEndedFirst { sessions.remove(first, of: "e", disconnect: left) }
        #expect(sessions.own(first.agent, of: "e")?.listener == first.listener)

        sessions.removeStopped(first, of: "e")
        sessions.remove(first, of: "e", disconnect: left)
        #expect(list(sessions)?.sessions.map(\.agent) == [second.agent, third.agent])
    }

    @Test func disconnectsLeaveAListComplete() {
        let many = (1...300).map { ListenerSession(agent: UInt64($0), listener: UInt32($0), node: nil) }
        var sessions = table(many)
        for session in many.prefix(43) { sessions.remove(session, of: "e", disconnect: left) }
        #expect(sessions.hasTooMany("e") && list(sessions)?.isComplete == false)
        sessions.remove(many[43], of: "e", disconnect: left)
        #expect(!sessions.hasTooMany("e") && list(sessions)?.isComplete == true)
    }

    @Test func nobodyWaitsForAnOriginalAgent() {
        let original = ListenerSession(agent: 3, listener: 0, node: nil)
        var sessions = table([original])
        sessions.remove(original, of: "e", disconnect: left)
        #expect(sessions.endpoints.isEmpty)
    }

    @Test func listsAndDisconnectsAreBounded() {
        let many = (1...300).map { ListenerSession(agent: UInt64($0), listener: UInt32($0), node: nil) }
        var sessions = table(many)
        #expect(list(sessions)?.sessions.count == 256 && list(sessions)?.isComplete == false)
        for session in many { sessions.remove(session, of: "e", disconnect: left) }
        #expect(list(sessions)?.sessions.count == 256 && list(sessions)?.isComplete == true)
    }

    @Test func aListSurvivesItsMessage() {
        let list = ListenerList(
            [first, second, ListenerSession(agent: .max, listener: .max, node: "y", disconnect: left)], isComplete: true)
        var fields = ControlFields()
        #expect(ListenerList(fields) == nil)
        fields.set(.listeners, bytes: list.bytes + "\n1 2\nx 1 0 0".utf8)
        #expect(ListenerList(fields) == list)
    }

    @Test func malformedNotesAreIgnored() {
        let note = GossipNote.listener(ListenerNote(agent: 0xab, listener: 0xc, endpoint: ExactName("acme/e")))
        #expect(note.text == "//listener ab c acme/e" && GossipNote(note.text) == note)
        for words in ["", "1 2", "x 2 e", "1 x e", "1 123456789 e", "11111111111111111 2 e", "1 2 e f", "-1 2 e"] {
            #expect(GossipNote("//listener \(words)") == nil && GossipNote("//stopped \(words)") == nil)
        }
        #expect(GossipNote("//stopped ab c e") == .stopped(ListenerNote(agent: 0xab, listener: 0xc, endpoint: ExactName("e"))))
    }
}
