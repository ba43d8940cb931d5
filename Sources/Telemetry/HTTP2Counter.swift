// What is counted of HTTP/2 clients: the slots in a slab, and the metrics.

public import PikoBase
import PikoMemory

/// A counter of the proxy port's HTTP/2.
public enum HTTP2Counter: Sendable {
    case connections, streams, protocolErrors
    case limit(HTTP2Limit)

    var slot: Int {
        switch self {
        case .connections: 104
        case .streams: 105
        case .protocolErrors: 106
        case .limit(let limit): 53 + limit.rawValue
        }
    }
}

extension Counters {
    public func count(_ counter: HTTP2Counter) { slab.add(counter.slot) }
}

extension MetricsText {
    static func http2(_ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter) {
        let plain: [(HTTP2Counter, name: StaticString, help: StaticString)] = [
            (.connections, "piko_http2_connections_total", "HTTP/2 connections from clients."),
            (.streams, "piko_http2_streams_total", "Requests that came over HTTP/2."),
            (.protocolErrors, "piko_http2_protocol_errors_total", "HTTP/2 streams and connections ended for a protocol error."),
        ]
        for (counter, name, help) in plain { metrics.counter(name, help, slot(snapshot, counter.slot)) }
        let name: StaticString = "piko_http2_limits_reached_total"
        metrics.family(name, .counter, "Times that an HTTP/2 client reached a limit, by limit.")
        for limit in HTTP2Limit.allCases {
            metrics.value(slot(snapshot, HTTP2Counter.limit(limit).slot), [("limit", "\(limit.name)")])
        }
    }
}
