// Fuzz driver of the name server for ACME challenges. The tests of CLI compile this file too (by a symbolic link) and replay the corpus.
//
// Input: one DNS message. The response must repeat its ID, fit into a datagram, and reveal records only for our own zone.

#if !FUZZING
@testable import PikoCLI
@testable import PikoHelpers
#endif

enum DNSQueryFuzz {
    static let value = String(repeating: "v", count: 43)
    static let zones = ChallengeZones(["a.test": [value], "many.test": Array(repeating: value, count: 40)], server: "ns.test")

    /// What went wrong with this input; nil when nothing did.
    static func failure(of input: [UInt8]) -> String? {
        guard let response = zones.response(to: input, isDatagram: true), let whole = zones.response(to: input, isDatagram: false) else {
            return input.count >= 12 && input[2] < 0x80 ? "a query got no response" : nil
        }
        if response.prefix(2) != input.prefix(2) { return "another ID" }
        if response.count > ChallengeZones.datagramBytesMax { return "too long for a datagram" }
        if response != whole, response[2] & 0x02 == 0 { return "cut short without the TC bit" }
        if zones.response(to: response, isDatagram: true) != nil { return "a response got a response" }
        let lowered = input.map { $0 | 0x20 }
        let label = "_acme-challenge".utf8.map { $0 | 0x20 }
        let isOurs = lowered.indices.contains { lowered[$0...].starts(with: label) }
        return isOurs || whole.count <= input.count ? nil : "a query for another zone got a longer response"
    }
}

#if FUZZING
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzDNSQuery(_ bytes: UnsafePointer<UInt8>, _ count: Int) -> Int32 {
    if let failure = DNSQueryFuzz.failure(of: Array(UnsafeBufferPointer(start: bytes, count: count))) { fatalError(failure) }
    return 0
}
#endif
