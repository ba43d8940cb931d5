// Copies of header values, for requests outside the hot path.

import PikoBase
import PikoMemory
import PikoWire

extension Head {
    /// The token in the Authorization field, after this scheme. Empty if there is none.
    func credential(_ scheme: String, in bytes: Span<UInt8>) -> [UInt8] {
        guard let place = firstValue(of: .authorization) else { return [] }
        let value = [UInt8](copying: bytes.extracting(place))
        return value.starts(with: "\(scheme) ".utf8) ? Array(value.dropFirst(scheme.utf8.count + 1)) : []
    }

    /// The value of a field that the parser has no name for.
    func value(named name: StaticString, in bytes: Span<UInt8>) -> [UInt8]? {
        for field in fields where equalsIgnoringCase(bytes, field.name, name) { return [UInt8](copying: bytes.extracting(field.value)) }
        return nil
    }
}
