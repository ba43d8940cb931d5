// Which statuses and Events a replica writes, and when.

import PikoAgent
import PikoBase
import Testing

@testable import PikoKubernetes

@Suite struct ReporterTests {
    private static let connected = ObjectStatus.condition(reason: "Connected", message: "endpoint web--shop")

    /// One replica, whose writes all succeed.
    private struct Replica {
        var reporter = Reporter(ingressAddress: "piko.test")

        mutating func writes(at seconds: Int, _ services: [ServiceObject], _ ingresses: [IngressObject] = [], _ state: EndpointState)
            -> [String]
        {
            let now = Instant(nanoseconds: 0) + .seconds(seconds)
            let result = plan(services, ingresses)
            let states = Dictionary(uniqueKeysWithValues: result.listeners.map { ($0.endpoint, state) })
            let writes = reporter.writes(Cluster(services: services, ingresses: ingresses, slices: []), result, states, now: now)
            for write in writes { reporter.began(write, now: now) }
            return writes.map {
                switch $0.content {
                case .event(_, let complaint): "event \(complaint.reason)"
                case .status(.condition(let reason, _)): reason
                case .status(.address(let address, _, _)): address
                case .status(.empty): "clear"
                }
            }
        }
    }

    @Test func aStatusIsWrittenOnlyIfItDiffers() {
        var (replica, web) = (Replica(), service("shop/web"))
        #expect(replica.writes(at: 0, [web], [], .connecting).isEmpty)
        #expect(replica.writes(at: 1, [web], [], .connected(url: nil)) == ["Connected"])
        #expect(replica.writes(at: 2, [web], [], .connected(url: nil)).isEmpty)
        #expect(replica.reporter.nextLook == Instant(nanoseconds: 0) + .seconds(11))
        #expect(replica.writes(at: 11, [web], [], .connected(url: nil)) == ["Connected"])
        web.status = Self.connected
        #expect(replica.writes(at: 99, [web], [], .connected(url: nil)).isEmpty)
        web.label = nil
        #expect(replica.writes(at: 99, [web], [], .connecting) == ["clear"])
    }

    @Test func aNoticeDoesNotHideAFailure() {
        var (replica, web) = (Replica(), service("shop/web", annotations: ["typo": "x"]))
        web.status = Self.connected
        #expect(replica.writes(at: 0, [web], [], .failed("refused")) == ["event AnnotationIgnored"])
        #expect(replica.writes(at: 9, [web], [], .failed("refused")) == ["event NotConnected", "NotConnected"])
    }

    @Test func aFailingReplicaDoesNotFightAConnectedOne() {
        var (replica, web) = (Replica(), service("shop/web"))
        web.status = Self.connected
        #expect(replica.writes(at: 0, [web], [], .failed("refused")).isEmpty)
        #expect(replica.writes(at: 5, [web], [], .failed("refused")) == ["event NotConnected", "NotConnected"])
        #expect(replica.writes(at: 200, [web], [], .failed("timed out")).isEmpty)
        #expect(replica.writes(at: 305, [web], [], .failed("timed out")) == ["NotConnected"])
    }

    @Test func anEventIsRepeatedOnceKubernetesHasDeletedIt() {
        var (replica, web) = (Replica(), service("shop/web", ports: ""))
        #expect(replica.writes(at: 0, [web], [], .connecting) == ["event PortNotFound", "PortNotFound"])
        web.status = .condition(reason: "PortNotFound", message: plan([web]).outcomes[web.metadata.key]?.complaints[0].message ?? "")
        #expect(replica.writes(at: 3_000, [web], [], .connecting).isEmpty)
        #expect(replica.writes(at: 4_000, [web], [], .connecting) == ["event PortNotFound"])
    }

    @Test func anIngressLosesItsAddressOnlyWhenItLeavesTheClass() {
        var (replica, ours) = (Replica(), ingress("shop/ours", ["a.test Prefix / a"]))
        var foreign = ingress("shop/foreign", className: "nginx", [])
        foreign.status = .address("piko.test")
        #expect(replica.writes(at: 0, [backend("a")], [ours, foreign], .connected(url: nil)) == ["piko.test"])
        ours.status = .address("piko.test", held: ["ingress.a.test"])
        #expect(replica.writes(at: 1, [backend("a")], [ours], .failed("refused")).isEmpty)
        #expect(replica.writes(at: 9, [backend("a")], [ours], .failed("refused")) == ["event NotConnected"])
        ours.isOurs = false
        #expect(replica.writes(at: 10, [backend("a")], [ours, foreign], .connecting) == ["clear"])
    }

    @Test func anOutdatedRecordOfHeldHostsIsRemoved() {
        var (replica, ours) = (Replica(), ingress("shop/ours", ["a.test Prefix / a"]))
        ours.status = .address("piko.test", held: ["ingress.old.test"])
        #expect(replica.writes(at: 0, [backend("a")], [ours], .connecting) == ["piko.test"])
        ours.isOurs = false
        replica = Replica()
        #expect(replica.writes(at: 0, [], [ours], .connecting) == ["clear"])
    }

    @Test func anotherControllersAddressStaysUntilTheHostIsConnected() {
        var replica = Replica()
        let moved = ingress("shop/moved", ["a.test Prefix / a"], status: ["nginx.test"])
        #expect(replica.writes(at: 0, [backend("a")], [moved], .connecting).isEmpty)
        #expect(replica.writes(at: 1, [backend("a")], [moved], .connected(url: nil)) == ["piko.test"])
    }

    @Test func aFailingWriteGoesLastAndWaitsLongerEachTime() throws {
        var reporter = Reporter(ingressAddress: "")
        let services = (0..<20).map { service("shop/s\($0)") }
        let states = Dictionary(uniqueKeysWithValues: (0..<20).map { ("s\($0)--shop", EndpointState.connected(url: nil)) })
        var now = Instant(nanoseconds: 0)
        func due() -> [Write] { reporter.writes(Cluster(services: services, ingresses: [], slices: []), plan(services), states, now: now) }
        let failing = try #require(due().first)
        for seconds in [5, 10, 20] {
            reporter.ended(failing, .failed, now: now)
            #expect(!due().contains(failing) && reporter.nextLook == now + .seconds(seconds))
            now = reporter.nextLook
            #expect(due().last == failing)
        }
    }

    @Test func eventsOfOneObjectAreLimited() {
        var replica = Replica()
        let broken = ingress("shop/i", (0..<50).map { "a.test Prefix /\($0) missing\($0)" })
        #expect(replica.writes(at: 0, [], [broken], .connecting).count == Reporter.eventsMax)
    }
}
