// An authoritative DNS server (RFC 1035, RFC 6891) for the zones `_acme-challenge.DOMAIN`, and for nothing else. Pure.

import PikoText

/// The zones and their TXT records.
struct ChallengeZones {
    /// Labels in lower case.
    private typealias Name = [[UInt8]]

    private struct Question {
        var name: Name = []
        var type = 0
        var isInternet = false
        /// The offset behind the question.
        var end = 12
        /// From the EDNS record, if there is one.
        var extended: (bytesMax: Int, version: UInt8)?
    }

    private enum Code: UInt8 {
        case noError = 0
        case formatError = 1
        case notImplemented = 4
        case refused = 5
        case badVersion = 16
    }

    private var zones: [Name: [String]] = [:]
    private let server: Name?

    private static let (nsType, soaType, txtType, optionType) = (2, 6, 16, 41)
    /// Fits into one packet on nearly every path.
    static let datagramBytesMax = 1_232

    /// `values`: the TXT values for each domain. `server`: the name of this name server; empty: each domain itself.
    init(_ values: [String: [String]], server: String) {
        for (domain, texts) in values { zones[Self.name("_acme-challenge.\(domain)")] = texts }
        self.server = server.isEmpty ? nil : Self.name(server)
    }

    private static func name(_ text: String) -> Name { text.utf8.split(separator: UInt8(ascii: ".")).map { Array($0.prefix(63)) } }

    private static func pair(_ number: Int) -> [UInt8] { [UInt8(truncatingIfNeeded: number >> 8), UInt8(truncatingIfNeeded: number)] }

    /// Nil: the packet gets no response.
    func response(to query: [UInt8], isDatagram: Bool) -> [UInt8]? {
        guard query.count >= 12, query[2] & 0x80 == 0 else { return nil }
        guard query[2] & 0x78 == 0 else { return Self.message(query, nil, .notImplemented) }
        guard let question = Self.question(query) else { return Self.message(query, nil, .formatError) }
        guard question.extended?.version ?? 0 == 0 else { return Self.message(query, question, .badVersion) }
        let isTransfer = question.type == 251 || question.type == 252
        guard question.isInternet, !isTransfer,
            let depth = question.name.indices.first(where: { zones[Array(question.name[$0...])] != nil })
        else { return Self.message(query, question, .refused) }
        let zone = Array(question.name[depth...])
        // Records point into the question for their name, so they repeat its mixed case.
        let pointer = Self.pair(0xC000 + question.name[..<depth].reduce(12) { $0 + $1.count + 1 })
        func record(_ type: Int, _ data: [UInt8]) -> [UInt8] {
            [pointer, Self.pair(type), [0, 1, 0, 0, 0, 0], Self.pair(data.count), data].flatMap { $0 }
        }
        let host: [UInt8] = (server ?? Array(zone.dropFirst())).flatMap { [UInt8($0.count)] + $0 } + [0]
        // Serial, refresh, retry, expiry, and no caching of empty answers.
        let numbers: [UInt8] = [1, 3_600, 600, 43_200, 0].flatMap { [0, 0] + Self.pair($0) }
        let authority = record(Self.soaType, host + pointer + numbers)
        var answers: [[UInt8]] = []
        switch depth == 0 ? question.type : 0 {
        case Self.txtType: answers = (zones[zone] ?? []).prefix(64).map { record(Self.txtType, Self.text($0)) }
        case Self.nsType: answers = [record(Self.nsType, host)]
        case Self.soaType: answers = [authority]
        default: break
        }
        let whole = Self.message(query, question, .noError, answers, authority: answers.isEmpty ? [authority] : [])
        guard isDatagram, whole.count > min(max(question.extended?.bytesMax ?? 0, 512), Self.datagramBytesMax) else { return whole }
        var truncated = Self.message(query, question, .noError)
        truncated[2] |= 0x02
        return truncated
    }

    private static func text(_ value: String) -> [UInt8] { [UInt8(min(value.utf8.count, 255))] + value.utf8.prefix(255) }

    private static func question(_ query: [UInt8]) -> Question? {
        func number(_ offset: Int) -> Int { Int(query[offset]) << 8 | Int(query[offset + 1]) }
        guard number(4) == 1 else { return nil }
        var question = Question()
        var offset = 12
        while offset < query.count, query[offset] != 0 {
            // The first name of a message has nothing to point to, so it is never compressed.
            let end = offset + 1 + Int(query[offset])
            guard query[offset] < 64, end <= query.count, end - 12 < 255 else { return nil }
            question.name.append(ASCII.lowercased(query[offset + 1..<end]))
            offset = end
        }
        guard offset + 5 <= query.count else { return nil }
        (question.type, question.isInternet, question.end) = (number(offset + 1), number(offset + 3) == 1, offset + 5)
        let rest = question.end
        if number(6) == 0, number(8) == 0, number(10) > 0, rest + 11 <= query.count, query[rest] == 0, number(rest + 1) == optionType {
            question.extended = (number(rest + 3), query[rest + 6])
        }
        return question
    }

    private static func message(
        _ query: [UInt8], _ question: Question?, _ code: Code, _ answers: [[UInt8]] = [], authority: [[UInt8]] = []
    ) -> [UInt8] {
        let isExtended = question?.extended != nil
        let flags: UInt8 = 0x80 | query[2] & 0x79 | (code == .noError ? 0x04 : 0)
        var bytes = [query[0], query[1], flags, code.rawValue & 0x0F]
        for count in [question == nil ? 0 : 1, answers.count, authority.count, isExtended ? 1 : 0] { bytes += pair(count) }
        bytes += query[12..<(question?.end ?? 12)]
        bytes += (answers + authority).joined()
        if isExtended { bytes += [[0], pair(optionType), pair(datagramBytesMax), [code.rawValue >> 4, 0, 0, 0, 0, 0]].joined() }
        return bytes
    }
}
