// Says that a request's visitor may also send the endpoint other requests.
//
// A service that leaves a body unread can run it as a request, unless the real request has said `Connection: close`. That gives
// an admitted visitor nothing new, but it would lead a stranger from a public path to a guarded one. The mark is a connection option,
// so a hop that doesn't know it doesn't pass it on, and the request counts as a stranger's.

/// Reads and writes that mark.
public enum AdmissionMark {
    static let field: StaticString = "Connection: piko-admitted\r\n"

    /// Whether the request may be its connection's last at the service. Others need no mark.
    public static func concerns(_ request: borrowing Head) -> Bool { request.hasBody || !request.method.isIdempotent }

    /// Whether the previous hop has marked the request.
    public static func isStated(_ request: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        request.contains(.connection) && Direct.names(request, bytes, .connection, "piko-admitted")
    }
}
