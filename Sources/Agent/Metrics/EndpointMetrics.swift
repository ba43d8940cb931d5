// What the agent counts for one listener, and the Prometheus text of it. The names, labels and buckets are those that
// existing dashboards of the protocol's agents query.
//
// Invariants: counting a request allocates nothing once its (method, status) pair was seen; at most `seriesMax` pairs are
// kept apart for a listener, and `SeriesStatus` says where the rest is counted.

internal import PikoBase
internal import PikoTelemetry
internal import PikoTunnels
internal import PikoWire

/// A histogram with fixed upper bounds. Bounds and observations are in the same unit.
struct Histogram {
    /// Upper bounds, ascending; the last bucket, without a bound, comes behind them.
    let bounds: [Double]
    private(set) var counts: [UInt64]
    private(set) var sum = 0.0

    init(bounds: [Double]) {
        self.bounds = bounds
        counts = Array(repeating: 0, count: bounds.count + 1)
    }

    var count: UInt64 { counts.reduce(0, +) }

    mutating func observe(_ value: Double) {
        var index = 0
        while index < bounds.count && value > bounds[index] { index += 1 }
        counts[index] += 1
        sum += value
    }
}

/// The counters of one listener.
final class EndpointMetrics {
    /// Pairs of method and status that are kept apart.
    static let seriesMax = 256
    /// Seconds.
    static let latencyBounds = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10]
    /// Bytes: 256 · 4^k.
    static let sizeBounds: [Double] = [256, 1024, 4096, 16_384, 65_536, 262_144, 1_048_576, 4_194_304]
    /// Shared by all listeners until their first request.
    private static let noSizes: Histogram = Histogram(bounds: sizeBounds)

    /// The requests of one method that were answered with one status.
    struct Series {
        let method: Method
        /// Nil for statuses without a class that found no room. Its label is 0.
        let status: SeriesStatus?
        var latency = Histogram(bounds: EndpointMetrics.latencyBounds)
    }

    let endpoint: String
    private(set) var requestsInFlight = 0
    private(set) var series: [Series] = []
    private(set) var requestSize = EndpointMetrics.noSizes
    private(set) var responseSize = EndpointMetrics.noSizes
    /// See `SlotMachine`.
    var slotsFreed: UInt64 = 0
    var slotLimitHits: UInt64 = 0
    /// See `SlotQueue`.
    var slotWaits: UInt64 = 0
    /// See `BodyProbe`.
    var probesPassed: UInt64 = 0
    var probesFailed: UInt64 = 0

    init(endpoint: String) {
        self.endpoint = endpoint
    }

    /// A request arrived.
    func requestStarted() { requestsInFlight += 1 }

    /// The request's answer is over; `requestBytes` and `responseBytes` are the sizes of the bodies. A request that was cut
    /// before it had a status (0) is in flight no more and counted nowhere else.
    func requestEnded(method: Method, status: Int, latency: Duration, requestBytes: UInt64, responseBytes: UInt64) {
        requestsInFlight -= 1
        if status == 0 { return }
        series[index(method, status)].latency.observe(Double(latency.clampedNanoseconds) / 1e9)
        requestSize.observe(Double(requestBytes))
        responseSize.observe(Double(responseBytes))
    }

    private func index(_ method: Method, _ code: Int) -> Int {
        // One more place stays free, for the series without a status.
        let found = SeriesStatus(code: code)?.row { status, keepsMethod, reserve in
            let method = keepsMethod ? method : .other
            if let known = knownIndex(method, status) { return known }
            return series.count(where: { $0.status != nil }) + reserve + 1 < Self.seriesMax ? addSeries(method, status) : nil
        }
        return found ?? knownIndex(.other, nil) ?? addSeries(.other, nil)
    }

    private func knownIndex(_ method: Method, _ status: SeriesStatus?) -> Int? {
        // Few pairs occur, and the frequent ones come first.
        for index in series.indices where series[index].status == status && series[index].method == method { return index }
        return nil
    }

    private func addSeries(_ method: Method, _ status: SeriesStatus?) -> Int {
        series.append(Series(method: method, status: status))
        return series.count - 1
    }
}

/// The text of `/metrics`.
enum AgentMetricsText {
    /// Appends the metrics of all listeners.
    static func write(_ endpoints: [EndpointMetrics], into metrics: inout MetricsWriter) {
        metrics.family("piko_agent_requests_in_flight", .gauge, "Requests that are being served.")
        for endpoint in endpoints { metrics.value(UInt64(clamping: endpoint.requestsInFlight), [("endpoint", endpoint.endpoint)]) }
        metrics.family("piko_agent_requests_total", .counter, "Requests that were served.")
        for endpoint in endpoints {
            for series in endpoint.series { metrics.value(series.latency.count, labels(endpoint, series)) }
        }
        metrics.family("piko_agent_request_latency_seconds", .histogram, "Time to serve a request.")
        for endpoint in endpoints {
            for series in endpoint.series { write(series.latency, labels(endpoint, series), into: &metrics) }
        }
        metrics.family("piko_agent_request_size_bytes", .histogram, "Size of request bodies.")
        for endpoint in endpoints { write(endpoint.requestSize, [("endpoint", endpoint.endpoint)], into: &metrics) }
        metrics.family("piko_agent_response_size_bytes", .histogram, "Size of response bodies.")
        for endpoint in endpoints { write(endpoint.responseSize, [("endpoint", endpoint.endpoint)], into: &metrics) }
        metrics.family("piko_agent_idle_closes_total", .counter, "Idle connections to the service that were closed to make room for new ones.")
        for endpoint in endpoints { metrics.value(endpoint.slotsFreed, [("endpoint", endpoint.endpoint)]) }
        metrics.family("piko_agent_idle_closes_delayed_total", .counter, "Times that the rate limit delayed closing an idle connection.")
        for endpoint in endpoints { metrics.value(endpoint.slotLimitHits, [("endpoint", endpoint.endpoint)]) }
        metrics.family("piko_agent_slot_waits_total", .counter, "Requests that a full service turned away, and that waited for a connection.")
        for endpoint in endpoints { metrics.value(endpoint.slotWaits, [("endpoint", endpoint.endpoint)]) }
        metrics.family("piko_agent_probes_passed_total", .counter, "Probes after which a busy service kept its connections after bodies.")
        for endpoint in endpoints { metrics.value(endpoint.probesPassed, [("endpoint", endpoint.endpoint)]) }
        metrics.family("piko_agent_probes_failed_total", .counter, "Probes after which each body still ended its connection.")
        for endpoint in endpoints { metrics.value(endpoint.probesFailed, [("endpoint", endpoint.endpoint)]) }
    }

    /// Appends the metrics of the listeners' connections to the server.
    static func write(_ connections: [ConnectionMetrics], into metrics: inout MetricsWriter) {
        metrics.family("piko_agent_connected", .gauge, "Connected tunnels, by endpoint.")
        for one in connections { metrics.value(UInt64(clamping: one.connected), [("endpoint", one.endpoint)]) }
        metrics.family("piko_agent_connects_total", .counter, "Successful connections to the server.")
        for one in connections { metrics.value(UInt64(one.connects), [("endpoint", one.endpoint)]) }
        metrics.family("piko_agent_connect_failures_total", .counter, "Failed attempts to connect to the server.")
        for one in connections { metrics.value(UInt64(one.failures), [("endpoint", one.endpoint)]) }
    }

    private static func labels(_ endpoint: EndpointMetrics, _ series: EndpointMetrics.Series) -> MetricsWriter.Labels {
        let method = series.method == .other ? "other" : "\(series.method.name)"
        return [("status", series.status?.label ?? "0"), ("method", method), ("endpoint", endpoint.endpoint)]
    }

    private static func write(_ histogram: Histogram, _ labels: MetricsWriter.Labels, into metrics: inout MetricsWriter) {
        metrics.buckets(histogram.bounds.map(number), histogram.counts, sum: number(histogram.sum), labels)
    }

    /// A number without a needless fraction: "1", "0.005".
    private static func number(_ value: Double) -> String {
        value == value.rounded() && value.magnitude < 1e15 ? "\(Int64(value))" : "\(value)"
    }
}
