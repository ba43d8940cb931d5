// A client's side of SOCKS5: its messages, and what it makes of a proxy's answers.

import PikoTestKit
import PikoWire
import Testing

private struct Dialogue: Equatable {
    var sent: [[UInt8]] = []
    var early: [UInt8]?
    var failure: SOCKSFailure?
}

/// Passes each answer in pieces of that size.
private func talk(_ handshake: SOCKSHandshake, _ answers: [[UInt8]], pieceBytes: Int = 1_000) -> Dialogue {
    var handshake = handshake
    var dialogue = Dialogue(sent: [handshake.greeting])
    for answer in answers {
        for start in stride(from: 0, to: answer.count, by: pieceBytes) {
            let piece = Array(answer[start...].prefix(pieceBytes))
            if let early = dialogue.early {
                dialogue.early = early + piece
                continue
            }
            do throws(SOCKSFailure) {
                switch try handshake.take(piece.span) {
                case .wait: break
                case .send(let message): dialogue.sent.append(message)
                case .tunnel(let early): dialogue.early = early
                }
            } catch {
                dialogue.failure = error
                return dialogue
            }
        }
    }
    return dialogue
}

private func zeros(_ count: Int) -> [UInt8] { [UInt8](repeating: 0, count: count) }

@Suite struct SOCKSHandshakeTests {
    private static let anonymous = SOCKSHandshake(host: "a", port: 443)
    private static let withPassword = SOCKSHandshake(host: "a", port: 443, credentials: ("u", "pw"))
    private static let opened: [UInt8] = [5, 0, 0, 1] + zeros(6)

    @Test func aNameIsLeftToTheProxyAndAnAddressIsSentAsOne() {
        let ipv6: [UInt8] = [4] + zeros(15) + [1]
        let rows: [(host: String, bytes: [UInt8])] = [("a.b", [3, 3, 97, 46, 98]), ("192.0.2.1", [1, 192, 0, 2, 1]), ("::1", ipv6)]
        for row in rows {
            let request: [UInt8] = [5, 1, 0] + row.bytes + [1, 187]
            let dialogue = talk(SOCKSHandshake(host: row.host, port: 443), [[5, 0], Self.opened])
            #expect(dialogue == Dialogue(sent: [[5, 1, 0], request], early: []))
        }
    }

    @Test func thePasswordIsSentOnlyIfTheProxyAsksForIt() {
        let request: [UInt8] = [5, 1, 0, 3, 1, 97, 1, 187]
        #expect(talk(Self.withPassword, [[5, 2], [1, 0]]).sent == [[5, 2, 0, 2], [1, 1, 117, 2, 112, 119], request])
        #expect(talk(Self.withPassword, [[5, 0]]).sent == [[5, 2, 0, 2], request])
    }

    @Test(arguments: [1, 3, 1_000])
    func theTunnelBeginsAfterAnyKindOfAddress(pieceBytes: Int) {
        let addresses: [[UInt8]] = [[1] + zeros(4), [4] + zeros(16), [3, 0], [3, 255] + zeros(255)]
        for address in addresses {
            let reply: [UInt8] = [5, 0, 0] + address + [0, 80, 7, 8]
            #expect(talk(Self.withPassword, [[5, 2], [1, 0], reply], pieceBytes: pieceBytes).early == [7, 8])
        }
    }

    @Test(arguments: [1, 1_000])
    func failures(pieceBytes: Int) {
        let rows: [(SOCKSHandshake, [[UInt8]], SOCKSFailure)] = [
            (Self.anonymous, [[5, 255]], .noMethod),
            (Self.anonymous, [[5, 2]], .noMethod),
            (Self.withPassword, [[5, 1]], .noMethod),
            (Self.withPassword, [[5, 2], [1, 1]], .wrongPassword),
            (Self.withPassword, [[5, 2], [9, 0]], .malformed),
            (Self.anonymous, [Array("HTTP/1.1 400".utf8)], .malformed),
            (Self.anonymous, [[5, 0], [5, 2]], .refused(status: 2)),
            (Self.anonymous, [[5, 0], [5, 0, 0, 9, 0]], .malformed),
            (SOCKSHandshake(host: String(repeating: "a", count: 256), port: 1), [[5, 0]], .fieldTooLong),
        ]
        for (handshake, answers, failure) in rows { #expect(talk(handshake, answers, pieceBytes: pieceBytes).failure == failure) }
    }

    @Test func noAnswerTraps() {
        var generator = SeededGenerator(seed: 1)
        let likely: [UInt8] = [0, 0, 1, 2, 3, 4, 5, 255]
        for _ in 0..<2_000 {
            let noise: [UInt8] = (0..<generator.next() % 30).map { _ in likely[Int(generator.next() % 8)] }
            let dialogue = talk(Self.withPassword, [[5, 0], [5, 0] + noise], pieceBytes: 1 + noise.count % 5)
            #expect(noise.suffix(dialogue.early?.count ?? 0) == (dialogue.early ?? [])[...])
        }
    }
}
