// Keep-alive for connections between an agent and a server that carry users' streams. A radio link may come back after minutes.

public import PikoReactor
internal import PikoWire

extension Channel {
    /// Probes after `idle`, but gives up only after `YamuxLimits.absenceMax`.
    public func outlastAbsence(probingAfter idle: Duration) {
        let interval = Duration.seconds(15)
        setKeepAlive(idle: idle, interval: interval, count: Int(YamuxLimits.absenceMax / interval), userTimeout: .zero)
    }
}
