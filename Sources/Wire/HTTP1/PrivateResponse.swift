// A service cannot know that Piko guards it, so it may mark its responses as cacheable. A shared cache in front would then serve one
// visitor's page to strangers.

import PikoMemory

/// Keeps a response out of shared caches (RFC 9111 section 5.2.2.7).
public enum PrivateResponse {
    /// Goes beside the service's directives, which still apply to the visitor's browser.
    private static let field = Array("Cache-Control: private\r\n".utf8)

    public static func mark(_ edits: inout ResponseRewrite) {
        edits.isPrivate = true
        // Sharing the constant saves an allocation.
        if edits.fields.isEmpty { edits.fields = field } else { edits.fields += field }
    }

    /// The same for a response that an agent may have marked already. An older agent leaves the other caching fields in it.
    public static func mark(_ edits: inout ResponseRewrite, of head: borrowing Head, _ bytes: Span<UInt8>) {
        if isMarked(head, bytes) { edits.isPrivate = true } else { mark(&edits) }
    }

    /// Whether some caches obey that field in place of `Cache-Control`: nginx, Akamai, Fastly, and those of RFC 9213.
    static func isOverridden(by field: HeaderField, _ bytes: Span<UInt8>) -> Bool {
        let targeted: StaticString = "-cache-control"
        return equalsIgnoringCase(bytes, field.name.suffix(targeted.utf8CodeUnitCount), targeted)
            || equalsIgnoringCase(bytes, field.name, "x-accel-expires")
            || equalsIgnoringCase(bytes, field.name, "surrogate-control")
            || equalsIgnoringCase(bytes, field.name, "edge-control")
    }

    private static func isMarked(_ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        guard head.contains(.cacheControl) else { return false }
        for field in head.fields where field.known == .cacheControl && !field.isConnectionNamed {
            if equalsIgnoringCase(bytes, field.value, "private") { return true }
        }
        return false
    }
}
