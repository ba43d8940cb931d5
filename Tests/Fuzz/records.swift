// Fuzz driver of the readers of records. RecordsTests compiles this file too (by a symbolic link) and replays the corpus.
//
// Input: a file of records, or a message between nodes. Whatever is accepted must merge in any order, and survive being stored.

@testable import PikoRecords

enum RecordsFuzz {
    /// What went wrong with this input; nil when nothing did.
    static func failure(of input: [UInt8]) -> String? {
        if let request = NodeRequest(input), request.bytes != input { return "a request has two encodings" }
        var records = (try? RecordFile(reading: input))?.map.all ?? []
        if let message = try? RecordMessage(input) {
            if !input.starts(with: message.bytes) { return "a message has two encodings" }
            if case .push(let pushed) = message { records += pushed }
            var pull = RecordPull()
            for answer in [.hashes([1, 2, 3], clock: 0), message, message] { _ = pull.next(after: answer, map: RecordMap()) }
        }
        var (map, reversed) = (RecordMap(), RecordMap())
        map.insert(records)
        _ = reversed.merge(records.reversed() + records, now: 0)
        if map.digest != reversed.digest || map.bytes != reversed.bytes { return "the order of merging matters" }
        for (index, record) in records.enumerated() {
            let change: RecordChange = index.isMultiple(of: 2) ? .restrict(record.key, [1]) : .delete(record.key)
            try? map.apply([change], as: RecordAuthor(node: "n", run: 1))
        }
        guard let stored = try? RecordFile(reading: RecordFile.bytes(of: map, marker: 7)), !stored.isDamaged else {
            return "the stored records are unreadable"
        }
        return stored.map.digest == map.digest ? nil : "the stored records differ"
    }
}

#if FUZZING
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzRecords(_ bytes: UnsafePointer<UInt8>, _ count: Int) -> Int32 {
    if let failure = RecordsFuzz.failure(of: Array(UnsafeBufferPointer(start: bytes, count: count))) { fatalError(failure) }
    return 0
}
#endif
