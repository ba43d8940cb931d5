// Fuzz driver of the signed text of an update, and of the file in which a device keeps it. The agent's tests compile this file too (by a
// symbolic link) and replay the corpus through `UpdateFuzz`.
//
// Whatever is accepted must be safe as part of a path and of a request, and must be read the same when it is written again.

import PikoFleet

enum UpdateFuzz {
    /// What went wrong with this input; nil when nothing did.
    static func failure(of input: [UInt8]) -> String? {
        if let signed = SignedUpdate(stored: input), SignedUpdate(stored: signed.stored) != signed { return "kept again, it is another" }
        guard let text = try? UpdateText(input) else { return nil }
        guard input.count <= UpdateText.bytesMax, text.serial >= 0, let first = text.programs.first else { return "out of bounds" }
        if Set(text.programs.map(\.architecture)).count != text.programs.count { return "an architecture twice" }
        let folder = first.url.dropLast(name(of: first, in: text).count)
        var written = "piko-agent-update \(text.serial) \(folder)\n"
        for program in text.programs {
            if program.digest.utf8.count != 64 || !program.digest.allSatisfy("0123456789abcdef".contains) { return "a bad digest" }
            if program.url.utf8.contains(where: { $0 <= 0x20 || $0 >= 0x7F || "@?#".utf8.contains($0) }) { return "a bad URL" }
            if program.url != folder + name(of: program, in: text) { return "a URL outside the folder" }
            written += "\(program.digest) \(name(of: program, in: text))\n"
        }
        // The folder's last slash and the last line feed are optional.
        guard written.utf8.count <= UpdateText.bytesMax else { return nil }
        return (try? UpdateText(Array(written.utf8))) == text ? nil : "written, it is another"
    }

    private static func name(of program: UpdateText.Program, in text: UpdateText) -> String {
        "piko-agent-\(text.version)-linux-\(program.architecture)"
    }
}

#if FUZZING
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzUpdateText(_ bytes: UnsafePointer<UInt8>, _ count: Int) -> Int32 {
    if let failure = UpdateFuzz.failure(of: Array(UnsafeBufferPointer(start: bytes, count: count))) {
        fatalError(failure)
    }
    return 0
}
#endif
