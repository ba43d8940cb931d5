// Fuzz driver of HPACK. The tests of Wire compile this file too, by a symbolic link, and replay the corpus.
//
// Input: field blocks of one connection, each behind a byte with its length. What was decoded must survive our encoder, and a
// decoder with a small limit must keep its table in step.

import PikoMemory

@testable import PikoWire

enum HPACKFuzz {
    /// What went wrong with this input; nil when nothing did.
    static func failure(of input: [UInt8]) -> String? {
        var decoder = HPACKDecoder()
        var limited = HPACKDecoder()
        var second = HPACKDecoder()
        var rest = input[...]
        while let length = rest.popFirst() {
            let block = Array(rest.prefix(Int(length)))
            rest = rest.dropFirst(block.count)
            guard let fields = decode(block, &decoder), let few = decode(block, &limited, sizeMax: 120) else { return nil }
            guard fields.starts(with: few) else { return "a limit changes the fields" }
            var written = ByteBuffer()
            for field in fields {
                let (name, value) = (field[0], field[1])
                HPACKEncoder.write(name.span, value.span, known: KnownHeader(name.span, name.indices), into: &written)
            }
            let lowered = fields.map { [$0[0].map { (0x41...0x5a).contains($0) ? $0 | 0x20 : $0 }, $0[1]] }
            guard decode([UInt8](copying: written.span), &second) == lowered else { return "encoding changes the fields" }
        }
        return nil
    }

    /// Pairs of name and value; nil for an invalid block.
    static func decode(_ block: [UInt8], _ decoder: inout HPACKDecoder, sizeMax: Int = 65_536) -> [[[UInt8]]]? {
        var list = FieldList()
        do { try decoder.decode(block.span, sizeMax: sizeMax, into: &list) } catch { return nil }
        let bytes = [UInt8](copying: list.bytes.span)
        return list.fields.map { [Array(bytes[$0.name]), Array(bytes[$0.value])] }
    }
}

#if FUZZING
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzHPACK(_ bytes: UnsafePointer<UInt8>, _ count: Int) -> Int32 {
    if let failure = HPACKFuzz.failure(of: Array(UnsafeBufferPointer(start: bytes, count: count))) { fatalError(failure) }
    return 0
}
#endif
