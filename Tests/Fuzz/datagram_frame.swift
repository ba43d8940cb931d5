// Fuzz driver of the frames that carry datagrams. The unit tests compile this file too, and replay its corpus.
//
// Input: the size of the pieces, then a stream. However it is split, the reader must find what a plain reading of the whole finds.

#if !FUZZING
import PikoDatagrams
#endif

enum FrameFuzz {
    /// What went wrong with this input, or nil.
    static func failure(of input: [UInt8]) -> String? {
        let (step, stream) = (Int(input.first ?? 0) + 1, Array(input.dropFirst()))
        var reader = FrameReader()
        var (offset, isValid) = (0, true)
        var failure: String?
        for start in stride(from: 0, to: stream.count, by: step) where isValid {
            let piece = Array(stream[start..<min(start + step, stream.count)])
            isValid = reader.read(piece.span) { frame, payload in
                let whole = Array(stream[offset..<offset + frame.size])
                let value = whole[4..<12].reduce(0) { $0 << 8 | UInt64($1) }
                let isSame = payload.count == length(whole) && payload.indices.allSatisfy { payload[$0] == whole[12 + $0] }
                if !isSame || frame.value != value || frame.kind != Frame.Kind(rawValue: whole[0]) { failure = "wrong frame at \(offset)" }
                offset += frame.size
            }
        }
        let rest = Array(stream[offset...])
        if rest.count < 12 { return isValid ? failure : "refused a part of a header" }
        guard let length = length(rest) else { return isValid ? "took an invalid header" : failure }
        return isValid && rest.count < 12 + length ? failure : "stopped at a valid frame"
    }

    private static func length(_ header: [UInt8]) -> Int? {
        let length = Int(header[2]) * 256 + Int(header[3])
        return header[1] == 0 && length <= 65_507 ? length : nil
    }
}

#if FUZZING
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzFrames(_ bytes: UnsafePointer<UInt8>, _ count: Int) -> Int32 {
    if let failure = FrameFuzz.failure(of: Array(UnsafeBufferPointer(start: bytes, count: count))) { fatalError(failure) }
    return 0
}
#endif
