// What a client connection tells the access log.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

extension ProxyConnection {
    /// What is known of the request at hand, whose head is still there.
    func accessEntry(_ summary: ExchangeSummary) -> AccessEntry {
        var summary = summary
        if summary.reason == nil { summary.reason = request.naming.refusal }
        return AccessEntry(
            client: clientAddress, endpoint: request.endpoint, token: request.permission?.identity, way: request.way, trace: trace,
            summary: summary,
            duration: context.loop.now - summary.started, number: trace.isKnown ? trace.low : context.traceNumbers.next(),
            isHTTP2: http2 != nil, grpcStatus: http2?.stream.grpcStatus)
    }

    /// The identifier that the request brought; empty: none.
    var requestIDText: [UInt8] {
        guard let range = trace.requestID else { return [] }
        return withHeadBytes { bytes in [UInt8](copying: bytes.extracting(range)) }
    }

    /// The request as an example of its failure.
    var failureExample: FailureExample {
        var example = FailureExample(status: summary.status, address: clientAddress.hostText.isEmpty ? clientText : String(decoding: clientAddress.hostText, as: UTF8.self))
        let textMax = FailureExample.textBytesMax
        withHeadBytes { bytes in
            example.method = ReservedPath.text(bytes.extracting(head.methodRange).extracting(first: textMax)) ?? ""
            example.path = ReservedPath.text(bytes.extracting(head.path(in: bytes)).extracting(first: textMax)) ?? ""
            if let range = trace.requestID { example.requestID = ReservedPath.text(bytes.extracting(range).extracting(first: textMax)) ?? "" }
        }
        return example
    }

    /// Says why a response of the service was refused: here, since a sibling that relayed the request does not learn it.
    func warnOfRefusedResponse() {
        guard let reason = summary.reason, port.telemetry.accessLog.refusals.isDue(context.loop.now) else { return }
        port.telemetry.log.warn(.proxy, "response refused") {
            if let endpoint = request.endpoint { $0.field("endpoint-id", endpoint.name) }
            $0.field("err", reason)
        }
    }

    /// The exchange is over.
    func logExchange() {
        let log = port.telemetry.accessLog
        guard log.isEnabled else { return }
        let entry = accessEntry(summary)
        if request.isTCP {
            log.connection(entry, requestID: requestIDText)
            return
        }
        let kept = responseBytes.count
        withHeadBytes { bytes in
            responseBytes.withSpan(0..<kept) { response in
                log.request(entry, head, bytes, response: responseHead, responseBytes: response)
            }
        }
        responseHead = Head()
        responseBytes.removeAll()
    }
}
