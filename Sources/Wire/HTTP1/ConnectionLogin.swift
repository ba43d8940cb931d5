// Authentication schemes that log in a connection instead of a request: NTLM and Negotiate (RFC 4559), and WinRM's two.
// The service takes every later request on that connection for the same user's.

import PikoMemory

/// Recognises such logins.
public enum ConnectionLogin {
    /// Promises the next hop that this connection serves one client until it closes. It is a connection option, so a hop that
    /// doesn't know the promise doesn't pass it on.
    public static let dedicatedField: [UInt8] = Array("Connection: \(dedicatedOption)\r\n".utf8)
    private static let dedicatedOption: StaticString = "piko-dedicated"
    private static let schemes: [StaticString] = ["ntlm", "negotiate", "nego2", "kerberos", "credssp"]

    /// Whether the request makes that promise.
    public static func isDedicated(_ request: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        Direct.names(request, bytes, .connection, dedicatedOption)
    }

    /// Whether the request logs in its connection. A prefix is enough, because services differ in what they accept after the scheme.
    public static func isAttempted(_ request: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        namesScheme(request, bytes, .authorization, bytesAfter: 0)
    }

    /// Whether the response asks for the login's next step, which must come on the same connection.
    public static func isContinued(_ response: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        response.status == 401 && namesScheme(response, bytes, .wwwAuthenticate, bytesAfter: 1)
    }

    private static func namesScheme(_ head: borrowing Head, _ bytes: Span<UInt8>, _ known: KnownHeader, bytesAfter rest: Int) -> Bool {
        guard head.contains(known) else { return false }
        for field in head.fields where field.known == known {
            var elements = ListElements(field.value)
            while let element = elements.next(bytes) {
                for scheme in schemes where element.count >= scheme.utf8CodeUnitCount + rest {
                    if equalsIgnoringCase(bytes, element.prefix(scheme.utf8CodeUnitCount), scheme) { return true }
                }
            }
        }
        return false
    }
}
