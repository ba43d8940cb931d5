// The request fields whose values an endpoint's rules have set. They may be secrets, so each hop tells the next to keep them out of its log:
//
//     x-piko-hide: x-api-key, x-env
//
// No hop passes that field on as it came, and a node believes it only from its own kind.

import PikoMemory

/// Reads and writes that field.
public enum HiddenFields {
    /// The names that the request states.
    public static func names(_ head: borrowing Head, _ bytes: Span<UInt8>) -> [String] {
        guard head.contains(.xPikoHide), let value = head.firstValue(of: .xPikoHide) else { return [] }
        var (elements, names) = (ListElements(value), [String]())
        while let name = elements.next(bytes) { names.append(String(decoding: [UInt8](copying: bytes.extracting(name)), as: UTF8.self)) }
        return names
    }

    /// The field line; empty without names.
    public static func field(_ names: [String]) -> [UInt8] {
        names.isEmpty ? [] : Array("x-piko-hide: \(names.joined(separator: ", "))\r\n".utf8)
    }
}
