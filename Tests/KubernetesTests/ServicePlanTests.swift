// From labelled Services to listeners.

import PikoConfig
import Testing

@testable import PikoKubernetes

@Suite struct ServicePlanTests {
    private static let two = #"{"name": "admin", "port": 9000}, {"name": "api", "port": 81}"#
    private static let headless = #""clusterIP": "None", "selector": {"app": "a"}"#
    private static let external = #""type": "ExternalName", "externalName": "db.corp", "selector": {"app": "a"}"#

    @Test func oneService() {
        let rows: [(ServiceObject, String?)] = [
            (service("shop/web"), "web--shop 10.0.0.1:80"),
            (service("shop/web", label: nil), nil),
            (service("shop/web", label: "false"), nil),
            (service("shop/web", label: "yes"), "shop/web InvalidLabel"),
            (service("shop/web", annotations: ["endpoint": "store"]), "store 10.0.0.1:80"),
            (service("shop/web", annotations: ["endpoint": "Store"]), "shop/web InvalidAnnotation"),
            (service("shop/web", annotations: ["endpoint": "web--bank"]), "shop/web InvalidAnnotation"),
            (service("shop/web", annotations: ["endpoint": "ingress.a.test"]), "shop/web InvalidAnnotation"),
            (service("shop/web", annotations: ["endpoint": #"a\r\nb"#]), "shop/web InvalidAnnotation"),
            (service("shop/web", annotations: ["protocol": "tcp"]), "web--shop tcp://10.0.0.1:80"),
            (service("shop/web", annotations: ["protocol": "tcp", "public-port": "any"]), "web--shop tcp://10.0.0.1:80 at any"),
            (service("shop/web", annotations: ["protocol": "tcp", "public-port": "0"]), "shop/web InvalidAnnotation"),
            (service("shop/web", annotations: ["public-port": "20001"]), "shop/web InvalidAnnotation"),
            (service("shop/web", annotations: ["protocol": "grpc"]), "web--shop h2c://10.0.0.1:80"),
            (service("shop/web", annotations: ["protocol": "udp"]), "shop/web InvalidAnnotation"),
            (service("shop/web", ports: #"{"port": 80, "appProtocol": "kubernetes.io/h2c"}"#), "web--shop h2c://10.0.0.1:80"),
            (service("shop/web", ports: Self.two), "shop/web PortNotFound"),
            (service("shop/web", ports: Self.two + #", {"name": "http", "port": 82}"#), "web--shop 10.0.0.1:82"),
            (service("shop/web", annotations: ["port": "api"], ports: Self.two), "web--shop 10.0.0.1:81"),
            (service("shop/web", annotations: ["port": "81"], ports: Self.two), "web--shop 10.0.0.1:81"),
            (service("shop/web", annotations: ["port": "22"], ports: Self.two), "shop/web PortNotFound"),
            (service("shop/web", ports: #"{"port": 53, "protocol": "UDP"}"#), "shop/web PortNotFound"),
            (service("shop/web", spec: #""clusterIP": "fd00::1", "selector": {"a": "b"}"#), "web--shop [fd00::1]:80"),
            (service("shop/web", spec: #""clusterIP": "10.0.0.1""#), "shop/web ExternalService"),
            (service("shop/web", spec: Self.external), "shop/web ExternalService"),
            (service("shop/web", spec: Self.headless), "shop/web NoReadyPods"),
        ]
        for (service, expected) in rows { #expect(plan([service]).summary == [expected].compactMap { $0 }, "\(service)") }
    }

    @Test func externalServicesNeedPermission() {
        let services = [service("shop/db", annotations: ["port": "5432"], ports: "", spec: Self.external)]
        #expect(plan(services) { $0.allowsExternal = true }.summary == ["db--shop db.corp:5432"])
    }

    @Test func headlessServicesLeadToTheirReadyPods() {
        func slice(_ name: String, by manager: String, type: String = "IPv4", _ endpoints: String) -> SliceObject {
            object(
                "shop/\(name)", age: 0,
                marks: #""labels": {"kubernetes.io/service-name": "web", "endpointslice.kubernetes.io/managed-by": "\#(manager)"}"#,
                #""addressType": "\#(type)", "ports": [{"name": "", "port": 3000}], "endpoints": [\#(endpoints)]"#)
        }
        let manager = "endpointslice-controller.k8s.io"
        let slices = [
            slice("a", by: manager, #"{"addresses": ["10.1.0.2"]}, {"addresses": ["10.1.0.3"], "conditions": {"ready": false}}"#),
            slice("b", by: manager, #"{"addresses": ["10.1.0.1"], "conditions": {"ready": true}}"#),
            slice("c", by: manager, type: "IPv6", #"{"addresses": ["fd00::1"]}"#),
            slice("d", by: "someone", #"{"addresses": ["192.0.2.1"]}"#),
        ]
        #expect(
            plan([service("shop/web", spec: Self.headless)], slices: slices).summary == [
                "web--shop 10.1.0.1:3000", "web--shop 10.1.0.2:3000", "shop/web SliceIgnored",
            ])
    }

    @Test func theOldestKeepsANameEvenWhileItIsBroken() {
        let newer = service("a/new", annotations: ["endpoint": "api"])
        #expect(
            plan([newer, service("b/old", age: 1, annotations: ["endpoint": "api"])]).summary == ["api 10.0.0.1:80", "a/new EndpointTaken"])
        #expect(
            plan([newer, service("b/old", age: 1, annotations: ["endpoint": "api"], ports: "")]).summary == [
                "a/new EndpointTaken", "b/old PortNotFound",
            ])
    }

    @Test func anOlderServiceCannotTakeANameThatIsInUse() throws {
        let thief = service("b/old", age: 1, annotations: ["endpoint": "api"])
        var holder = service("a/new", annotations: ["endpoint": "api"], ports: "")
        let complaint = try #require(plan([holder]).outcomes.values.first?.complaints.first)
        for message in ["endpoint api", "endpoint api at https://api.test", complaint.message] {
            holder.heldEndpoint = ObjectStatus.condition(reason: "", message: message).endpoint
            #expect(plan([holder, thief]).summary == ["a/new PortNotFound", "b/old EndpointTaken"])
        }
        let refusal = try #require(plan([holder, thief]).outcomes[thief.metadata.key]?.complaints.first)
        #expect(ObjectStatus.condition(reason: "", message: refusal.message).endpoint == nil)
    }

    @Test func unrelatedChangesNeedNoNewPlan() {
        var web = service("shop/web")
        let before = Cluster(services: [web], ingresses: [], slices: [])
        web.metadata.version = "8"
        web.status = .condition(reason: "Connected", message: "")
        let after = Cluster(
            services: [web, backend("a")], ingresses: [ingress("shop/i", className: "nginx", ["- Prefix / a"])], slices: [])
        #expect(before.planned == after.planned)
    }

    @Test func defaultNamesAreDistinctLabels() {
        let long = String(repeating: "x", count: 63)
        let paths = ["c/a--b", "b--c/a", "c/a-b", "b-c/a", "\(long)/a", "a/\(long)", "b/\(long)"]
        let names = plan(paths.map { service($0) }) { $0.endpointPrefix = "eu-" }.listeners.map(\.endpoint)
        #expect(Set(names).count == paths.count)
        #expect(names.allSatisfy { KubernetesConfig.isLabel($0) && $0.hasPrefix("eu-") })
        // Names are addresses that people keep, so the digest must never change.
        #expect(Digest.text("a") == "af63dc4c8601ec8c")
    }

    @Test func theNewestServiceIsRefusedAtTheLimit() {
        let template = service("shop/web", age: 1)
        let services = (0..<Planner.listenersMax).map { number in
            var copy = template
            copy.metadata.key.name = "s\(number)"
            copy.metadata.key.namespace = "n\(number % 5)"
            return copy
        }
        let result = plan(services + [service("a/new")])
        #expect(result.listeners.count == Planner.listenersMax)
        #expect(result.outcomes.values.flatMap(\.complaints).map(\.reason) == ["TooManyListeners"])
        let crowded = plan(services.filter { $0.metadata.key.namespace == "n0" } + [service("n0/new"), service("z/new")])
        #expect(crowded.summary.suffix(2) == ["new--z 10.0.0.1:80", "n0/new TooManyListeners"])
    }
}
