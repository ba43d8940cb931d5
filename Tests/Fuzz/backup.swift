// Fuzz driver of the reader of backups. The tests of CLI compile this file too (by a symbolic link) and replay the corpus.
//
// Input: a backup. It is also read with a correct checksum, so that changes reach the parser.

import PikoCrypto

#if !FUZZING
@testable import PikoCLI
#endif

enum BackupFuzz {
    /// What went wrong with this input; nil when nothing did.
    static func failure(of input: [UInt8]) -> String? {
        let body = Array(input.dropLast(32))
        for file in [input, body + SHA256.hash(body)] {
            guard let archive = try? BackupArchive(reading: file) else { continue }
            if archive.bytes != file { return "it is written differently" }
            for path in Array(archive.files.keys) + archive.files(in: "state").keys {
                let climbs = path.utf8.split(separator: 0x2F).contains { $0.elementsEqual("..".utf8) }
                if climbs || path.utf8.first == 0x2F || path.utf8.contains(0) { return "a path leaves its folder" }
            }
        }
        return nil
    }
}

#if FUZZING
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzBackup(_ bytes: UnsafePointer<UInt8>, _ count: Int) -> Int32 {
    if let failure = BackupFuzz.failure(of: Array(UnsafeBufferPointer(start: bytes, count: count))) { fatalError(failure) }
    return 0
}
#endif
