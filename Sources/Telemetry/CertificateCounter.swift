// What is counted of automatic certificates: the slots in a slab, and the metrics.

public import PikoMemory

/// The raw value is the slot.
public enum CertificateCounter: Int, CaseIterable, Sendable {
    case ordersIssued = 74
    case ordersFailed = 75
    case ordersDeferred = 76
    case handshakesWaited = 77
    case handshakesRefused = 78
    case challenges = 79
    case namesIgnored = 102

    public static func render(_ snapshot: CounterSnapshot, into metrics: inout MetricsWriter) {
        func value(_ counter: CertificateCounter) -> UInt64 { MetricsText.slot(snapshot, counter.rawValue) }
        metrics.family("piko_acme_orders_total", .counter, "Orders of certificates: issued, failed, or deferred by a rate limit.")
        for (counter, word) in [(ordersIssued, "issued"), (ordersFailed, "failed"), (ordersDeferred, "deferred")] {
            metrics.value(value(counter), [("result", word)])
        }
        metrics.family("piko_acme_handshakes_total", .counter, "TLS handshakes that waited for a certificate, or were refused without one.")
        metrics.value(value(.handshakesWaited), [("result", "waited")])
        metrics.value(value(.handshakesRefused), [("result", "refused")])
        metrics.counter("piko_acme_challenges_total", "Answers to http-01 and tls-alpn-01 challenges.", value(.challenges))
        metrics.counter("piko_acme_names_ignored_total", "Names without a certificate because the node has too many.", value(.namesIgnored))
    }
}

extension Counters {
    public func count(_ counter: CertificateCounter) { slab.add(counter.rawValue) }
}
