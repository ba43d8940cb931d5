// Damaged files, odd messages, and calls between holders of different secrets.

import Foundation
import PikoTestKit
import Testing

@testable import PikoRecords

@Suite struct RecordFormatTests {
    static let corpus = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appending(path: "../Corpus/records")
    static let marker: UInt64 = 0x1122_3344_5566_7788
    let map: RecordMap
    let file: [UInt8]

    init() throws {
        map = try RecordMap().after([.set(key("a"), [1]), .restrict(key("b"), [2]), .end(key("c"))])
        file = RecordFile.bytes(of: map, marker: Self.marker)
    }

    @Test func readsVersion1() throws {
        let stored = try RecordFile(reading: Array(Data(contentsOf: Self.corpus.appending(path: "file-1"))))
        #expect(!stored.isDamaged && stored.map.value(key("set")) == [1] && stored.map[key("ended")]?.tombstone == [2])
        #expect(stored.map[key("restricted")]?.restrictiveValues == [[3]] && stored.map[key("brief")]?.expires == 99)
    }

    @Test func damageIsNoticedAndCostsAtMostOneRecord() throws {
        for index in file.indices {
            var bytes = file
            bytes[index] ^= 0x40
            let read = try RecordFile(reading: bytes)
            #expect(read.isDamaged && read.map.all.count >= 2 && map.joined(read.map).digest == map.digest, "byte \(index)")
            #expect(try RecordFile(reading: Array(file[..<index])).isDamaged, "cut at \(index)")
        }
    }

    @Test func anUnconfirmedWriteIsWholeOrAbsent() throws {
        let frame = RecordFile.frame(try RecordMap().after([.set(key("x"), []), .set(key("y"), [])]).all, marker: Self.marker)
        for length in frame.indices {
            let read = try RecordFile(reading: file + frame[..<length])
            #expect(!read.isDamaged && read.map.digest == map.digest && read.size == file.count)
        }
        #expect(try RecordFile(reading: file + frame).map.count == map.count + 2)
    }

    @Test func aLaterVersionIsRefused() {
        #expect(throws: RecordFile.UnknownVersion.self) { try RecordFile(reading: Array("piko records 2\n".utf8)) }
    }

    @Test func corpusAndItsMutations() throws {
        var random = SeededGenerator(seed: 1)
        let names = try FileManager.default.contentsOfDirectory(atPath: Self.corpus.path).sorted()
        #expect(names.count >= 4)
        for name in names {
            let original = try Array(Data(contentsOf: Self.corpus.appending(path: name)))
            for round in 0..<200 {
                var bytes = original
                for _ in 0..<round % 4 { bytes[.random(in: bytes.indices, using: &random)] = [0, 1, 0x40, 0xff][Int(random.next() % 4)] }
                #expect(RecordsFuzz.failure(of: bytes) == nil, "\(name), round \(round)")
            }
        }
    }

    /// Carries the bytes in small pieces. Returns the message that arrived.
    private func carry(from: CallWire, to: CallWire, skipping: Int = 0) throws -> [UInt8]? {
        let bytes = from.takeOutput()
        var message: [UInt8]?
        for start in stride(from: skipping, to: bytes.count, by: 97) {
            let piece = Array(bytes[start...].prefix(97))
            message = try to.receive(piece.span)
        }
        return message
    }

    @Test(arguments: [0, 1, 40_000])
    func aCallCarriesBothMessages(_ size: Int) throws {
        let request = [UInt8](repeating: 7, count: size)
        let (client, server) = (try #require(CallWire(calling: [2], request: request)), try #require(CallWire(accepting: [[1], [2]])))
        #expect(try carry(from: client, to: server, skipping: 4) == nil && server.provenSecret == nil)
        #expect(try carry(from: server, to: client) == nil)
        #expect(try carry(from: client, to: server) == request && server.provenSecret == 1)
        try server.send(request + [8])
        #expect(try carry(from: server, to: client) == request + [8])
    }

    @Test func bothSidesLearnThatTheirSecretsDiffer() throws {
        let (client, server) = (try #require(CallWire(calling: [2], request: [])), try #require(CallWire(accepting: [[1]])))
        #expect(throws: CallFailure.otherKeys) { try carry(from: client, to: server, skipping: 4) }
        #expect(throws: CallFailure.otherKeys) { try carry(from: server, to: client) }
    }
}
