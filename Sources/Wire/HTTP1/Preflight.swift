// CORS preflights: a browser asks with OPTIONS whether a page of another origin may send its request. It never adds credentials to
// that question, so whoever asks for a token or password has to let it through for such pages to work (`allow_preflight`).
//
// Only the question itself passes: no body and no upgrade, with which an OPTIONS request could carry more than that.

import PikoMemory

extension Head {
    /// Whether the request is a CORS preflight, as the service will see it.
    public func isPreflight(_ bytes: Span<UInt8>) -> Bool {
        guard method == .options, !upgradePresent, !isChunked, contentLength ?? 0 == 0 else { return false }
        return hasValue("origin", bytes) && hasValue("access-control-request-method", bytes)
    }

    /// Whether there is a field of that name, in small letters, that has a value and reaches the service.
    private func hasValue(_ name: StaticString, _ bytes: Span<UInt8>) -> Bool {
        fields.contains { field in
            field.name.count == name.utf8CodeUnitCount && !field.value.isEmpty && !field.isConnectionNamed
                && equalsIgnoringCase(bytes, field.name, name)
        }
    }
}
