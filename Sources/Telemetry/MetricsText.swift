// The Prometheus text format of a snapshot of counters. Names, labels and bucket bounds of the proxy and upstream metrics
// are those that dashboards for this protocol's server use; bounds are written as Prometheus's Go client writes them.

public import PikoMemory

/// Writes metrics as text.
public enum MetricsText {
    /// The media type of the text.
    public static let contentType: StaticString = "text/plain; version=0.0.4; charset=utf-8"

    /// Appends all metrics. `nodeStart` is in nanoseconds since 1970.
    public static func render(_ snapshot: CounterSnapshot, version: String, nodeStart: UInt64, into text: inout ByteBuffer) {
        var metrics = MetricsWriter()
        metrics.family("piko_build_info", .gauge, "The version of the running program.")
        metrics.value(1, [("version", version)])
        metrics.family("piko_start_time_seconds", .gauge, "When the node started, in seconds since 1970.")
        metrics.seconds(nodeStart)
        fixedCounters(snapshot, &metrics)
        ports(snapshot, &metrics)
        udp(snapshot, &metrics)
        failures(snapshot, &metrics)
        logins(snapshot, &metrics)
        overload(snapshot, &metrics)
        http2(snapshot, &metrics)
        fleet(snapshot, &metrics)
        relays(snapshot, &metrics)
        cutStreams(snapshot, &metrics)
        sizes(.requestBytes, "piko_proxy_request_size_bytes", "Size of request bodies.", snapshot, &metrics)
        sizes(.responseBytes, "piko_proxy_response_size_bytes", "Size of response bodies.", snapshot, &metrics)
        durations(.timeToFirstByte, "piko_proxy_time_to_first_byte_seconds", "Time from a request's first byte to the first of its answer.", snapshot, &metrics)
        durations(.loopTurn, "piko_loop_turn_seconds", "How long turns of the event loops kept everything else waiting.", snapshot, &metrics)
        requests(snapshot, &metrics)
        text.append(metrics.text.span)
    }

    private static func fixedCounters(_ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter) {
        let families = Counter.allCases.filter { counter in
            let name = counter.description.name
            return Counter.allCases.first { $0.description.name.isSame(as: name) } == counter
        }
        for family in families {
            let description = family.description
            metrics.family(description.name, description.kind == .gauge ? .gauge : .counter, description.help)
            for counter in Counter.allCases where counter.description.name.isSame(as: description.name) {
                let own = counter.description
                let value = slot(snapshot, counter.rawValue)
                // A gauge can be negative for a moment if it is read between the updates of two processes.
                metrics.value(own.kind == .gauge && Int64(bitPattern: value) < 0 ? 0 : value, formattedLabels: own.labels)
            }
        }
    }

    /// Slots that the node's memory lacks count as zero.
    static func slot(_ snapshot: CounterSnapshot, _ index: Int) -> UInt64 {
        index < snapshot.fixed.count ? snapshot.fixed[index] : 0
    }

    private static func sizes(
        _ histogram: SizeHistogram, _ name: StaticString, _ help: StaticString, _ snapshot: CounterSnapshot,
        _ metrics: inout MetricsWriter
    ) {
        let counts = (0...sizeBounds.count + 1).map { slot(snapshot, histogram.firstSlot + $0) }
        metrics.family(name, .histogram, help)
        metrics.buckets(sizeBounds, counts, sum: String(counts[sizeBounds.count + 1]))
    }

    private static func durations(
        _ histogram: DurationHistogram, _ name: StaticString, _ help: StaticString, _ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter
    ) {
        metrics.histogram(name, help, histogram.bounds, (0..<DurationHistogram.slots).map { slot(snapshot, histogram.firstSlot + $0) })
    }

    private static let sizeBounds = ["256", "1024", "4096", "16384", "65536", "262144", "1.048576e+06", "4.194304e+06"]
    private static let latencyBounds = ["0.005", "0.01", "0.025", "0.05", "0.1", "0.25", "0.5", "1", "2.5", "5", "10"]

    private static func requests(_ snapshot: CounterSnapshot, _ metrics: inout MetricsWriter) {
        let series = merged(snapshot)
        metrics.family("piko_proxy_requests_total", .counter, "Requests, by status and method.")
        for (key, columns) in series { metrics.value(columns[..<LatencyHistogram.sumColumn].reduce(0, &+), labels(key)) }
        metrics.family("piko_proxy_request_latency_seconds", .histogram, "Latency of requests, by status and method.")
        for (key, columns) in series {
            metrics.buckets(latencyBounds, columns, sum: MetricsWriter.secondsText(columns[LatencyHistogram.sumColumn]), labels(key))
        }
    }

    /// One entry for each pair of labels: rows with keys that mean nothing are added to `other`.
    private static func merged(_ snapshot: CounterSnapshot) -> [(SeriesKey, [UInt64])] {
        var series: [SeriesKey: [UInt64]] = [:]
        for (raw, columns) in snapshot.rows {
            let key = SeriesKey(reading: raw)
            var sum = series[key] ?? [UInt64](repeating: 0, count: LatencyHistogram.columns)
            for index in 0..<min(sum.count, columns.count) { sum[index] &+= columns[index] }
            series[key] = sum
        }
        return series.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    private static func labels(_ key: SeriesKey) -> MetricsWriter.Labels {
        guard let series = key.series else { return [("method", "other"), ("status", "other")] }
        return [("method", "\(series.method.text)"), ("status", series.status.label)]
    }
}

extension StaticString {
    fileprivate func isSame(as other: StaticString) -> Bool { "\(self)" == "\(other)" }
}
