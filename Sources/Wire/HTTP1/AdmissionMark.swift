// Says that a request's visitor may also send the endpoint other requests.
//
// A service that leaves a body unread can run it as a request, unless the real request has said `Connection: close`. That gives
// an admitted visitor nothing new, but it would lead a stranger from a public path to a guarded one. The mark is a connection option,
// so a hop that doesn't know it doesn't pass it on, and the request counts as a stranger's.

/// Its words. `HeadParser` sets `Head.hasAdmissionMark`.
enum AdmissionMark {
    static let option: StaticString = "piko-admitted"
    static let field: StaticString = "Connection: piko-admitted\r\n"
}
