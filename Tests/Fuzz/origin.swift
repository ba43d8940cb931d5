// Fuzz driver of `cors_origins`. The tests of Config compile this file too (by a symbolic link) and replay the corpus.
//
// Input: a request's `Origin`. The matcher must agree with a plain comparison of labels. As an entry, the input must not trap either.

import PikoServerSettings

enum OriginFuzz {
    static let entries = ["https://app.example.com", "https://*.preview.example.com", "http://*.*.test:8080", "app://*"]

    /// What went wrong with this input; nil when nothing did.
    static func failure(of input: [UInt8]) -> String? {
        for entry in entries {
            guard let pattern = OriginPattern(entry) else { return "\(entry) is refused" }
            if pattern.matches(input.span) != agrees(input, with: entry) { return "\(entry) judges it wrongly" }
        }
        guard let own = OriginPattern(String(decoding: input, as: UTF8.self)), !own.isEveryOrigin else { return nil }
        let longer = input + Array(".evil.test".utf8)
        return own.matches(longer.span) ? "as an entry, it admits a longer origin" : nil
    }

    private static func agrees(_ input: [UInt8], with entry: String) -> Bool {
        func isSeparator(_ byte: UInt8) -> Bool { ":/.".utf8.contains(byte) }
        let inLabel = Set("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_".utf8)
        let wanted = Array(entry.utf8)
        guard input.filter(isSeparator) == wanted.filter(isSeparator) else { return false }
        let labels = [input, wanted].map { $0.split(omittingEmptySubsequences: false, whereSeparator: isSeparator) }
        return zip(labels[0], labels[1]).allSatisfy { own, other in
            other.elementsEqual("*".utf8) ? !own.isEmpty && own.allSatisfy(inLabel.contains) : own == other
        }
    }
}

#if FUZZING
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzOrigin(_ bytes: UnsafePointer<UInt8>, _ count: Int) -> Int32 {
    if let failure = OriginFuzz.failure(of: Array(UnsafeBufferPointer(start: bytes, count: min(count, 400)))) { fatalError(failure) }
    return 0
}
#endif
