// `cors_origins`: Piko answers preflights, and decides which origins' pages may read an endpoint's responses (docs/rules.md).
//
// It never allows credentials, so a page gets nothing that needs a visitor's cookies.

import PikoMemory
import PikoServerSettings
import PikoText
import PikoTransport
import PikoWire

/// The origins of all rules of one endpoint.
final class CrossOriginPolicy {
    private let origins: [OriginPattern]
    private let isForEveryOrigin: Bool

    static let fieldPrefix = Array("access-control-".utf8)
    private static let vary = VaryNames("Origin")
    private static let beforeOrigin = Array("Access-Control-Expose-Headers: *\r\nAccess-Control-Allow-Origin: ".utf8)
    /// Of the method and the headers that a preflight asks for.
    private static let askedBytesMax = 8_192

    /// Nil if no rule lists an origin. A tenant's rule can't undo what the operator's says about the header.
    init?(_ rules: [PreparedRule]) {
        let name = FieldEdits.name("access-control-allow-origin")
        let isOperatorsHeader = rules.contains { $0.isOperators && $0.response.dropped.contains(name) }
        let listing = rules.filter { $0.isForOwner && ($0.isOperators || !isOperatorsHeader) }
        origins = listing.flatMap(\.config.corsOrigins).compactMap(OriginPattern.init)
        isForEveryOrigin = origins.contains(where: \.isEveryOrigin)
        if origins.isEmpty { return nil }
    }

    /// The place of the request's origin, if it is listed.
    private func listedOrigin(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Range<Int>? {
        guard let place = head.firstValue(of: .origin), head.count(of: .origin) == 1 else { return nil }
        for origin in origins where origin.matches(bytes.extracting(place)) { return place }
        return nil
    }

    /// Nil unless the request is the preflight of a listed origin. `edit` adds the origin to the answer.
    func answer(toPreflight head: borrowing Head, _ bytes: Span<UInt8>) -> OwnAnswer? {
        guard head.method == .options, head.isPreflight(bytes), listedOrigin(head, bytes) != nil else { return nil }
        var lines = Array("Access-Control-Max-Age: 600\r\n".utf8)
        for field in head.fields where !field.value.isEmpty {
            let isMethod = equalsIgnoringCase(bytes, field.name, "access-control-request-method")
            guard isMethod || equalsIgnoringCase(bytes, field.name, "access-control-request-headers") else { continue }
            guard lines.count + field.value.count <= Self.askedBytesMax else { return nil }
            let asked = [UInt8](copying: bytes.extracting(field.value))
            guard asked.allSatisfy({ ASCII.isAlphanumeric($0, or: "!#$%&'*+-.^_`|~, ") }) else { return nil }
            lines += "Access-Control-Allow-\(isMethod ? "Methods" : "Headers"): ".utf8
            lines += asked + [0x0d, 0x0a]
        }
        return OwnAnswer(status: 204, fields: lines)
    }

    /// Replaces the service's `Access-Control-*`.
    func edit(_ client: ProxyConnection, response head: borrowing Head, _ bytes: Span<UInt8>) {
        var dropped: [Int] = []
        for field in head.fields where field.known == .other && Self.isOwn(field, bytes) {
            if !client.responseEdits.droppedFields.contains(field.name.lowerBound) { dropped.append(field.name.lowerBound) }
        }
        if !dropped.isEmpty { client.responseEdits.droppedFields = (client.responseEdits.droppedFields + dropped).sorted() }
        var lines: [UInt8] = []
        lines.reserveCapacity(client.responseEdits.fields.count + 256)
        lines += client.responseEdits.fields
        client.withHeadBytes { allow(client.head, $0, in: &lines) }
        client.responseEdits.fields = consume lines
        Self.vary.add(to: &client.responseEdits, of: head, bytes)
    }

    private func allow(_ request: borrowing Head, _ bytes: Span<UInt8>, in lines: inout [UInt8]) {
        guard let origin = listedOrigin(request, bytes) else { return }
        lines += Self.beforeOrigin
        if isForEveryOrigin { lines.append(UInt8(ascii: "*")) } else { lines += [UInt8](copying: bytes.extracting(origin)) }
        lines.append(0x0d)
        lines.append(0x0a)
    }

    /// Whether only Piko may write the response's field.
    static func isOwn(_ field: HeaderField, _ bytes: Span<UInt8>) -> Bool {
        equalsIgnoringCase(bytes, field.name.prefix(15), "access-control-")
    }
}
