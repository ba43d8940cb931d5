// What a request's route does if its endpoint can't serve it. A sibling or node doesn't know the route, so the request tells it:
//
//     Connection: piko-then-answer      Connection: piko-then-endpoint
//
// Every hop drops that field, and a worker believes it only from its own kind.

import PikoMemory
import PikoTransport
import PikoWire

/// With any but `none`, even an only agent must say that it can't reach its service, so that the route can still decide.
enum RouteSequel: UInt8 {
    case none
    /// The route gives its page for outages or an error, or returns to an earlier endpoint.
    case answer
    /// Another endpoint gets the request. That is better than a last resort.
    case endpoint

    private static let answerOption: StaticString = "piko-then-answer"
    private static let endpointOption: StaticString = "piko-then-endpoint"

    /// Of the client's current request.
    @inline(__always)
    init(of client: ProxyConnection) {
        if client.head.hasNamedOptions, client.comesFromOurs {
            self = Self.stated(by: client)
        } else {
            self = client.request.target.course?.sequel ?? .none
        }
    }

    @inline(never)
    private static func stated(by client: ProxyConnection) -> RouteSequel {
        client.withHeadBytes { bytes in
            if Direct.names(client.head, bytes, .connection, endpointOption) { return .endpoint }
            return Direct.names(client.head, bytes, .connection, answerOption) ? .answer : .none
        }
    }

    /// The field line for a sibling or node.
    var field: [UInt8] {
        switch self {
        case .none: []
        case .answer: Self.answerField
        case .endpoint: Self.endpointField
        }
    }

    private static let answerField = Array("Connection: \(answerOption)\r\n".utf8)
    private static let endpointField = Array("Connection: \(endpointOption)\r\n".utf8)
}
