// The counters of endpoints live as long as a listener of them does.
import Testing

@testable import PikoAgent
@testable import PikoTunnels

@Suite struct MetricsRegistryTests {
    @Test func countersOutliveAListenerThatWasReplaced() {
        let registry = MetricsRegistry()
        for name in ["b", "a"] {
            registry.use(name)
            _ = registry.metrics(of: name)
            _ = registry.connections(of: name)
        }
        let kept = registry.metrics(of: "b")
        registry.use("b")
        registry.forget("b")
        #expect(registry.metrics(of: "b") === kept)
        #expect(registry.endpoints.map(\.endpoint) == ["b", "a"])
        registry.forget("b")
        #expect(registry.endpoints.map(\.endpoint) == ["a"])
        #expect(registry.connections.map(\.endpoint) == ["a"])
        registry.use("b")
        #expect(registry.metrics(of: "b") !== kept)
    }
}
