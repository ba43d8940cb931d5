// Which addresses get a Service's traffic, whether a label or an Ingress exposes it.

import PikoConfig
import Testing

@testable import PikoKubernetes

@Suite struct DestinationTests {
    private static let port = #"{"name": "web", "port": 80}"#
    private static let usual = #""clusterIP": "10.0.0.1", "selector": {"app": "a"}"#
    private static let pods = ["10.1.0.0:3000", "10.1.0.1:3000"]
    private static let clusterIP = ["10.0.0.1:80"]

    private func slice(count: Int = 2, _ change: (inout SliceObject) -> Void = { _ in }) -> SliceObject {
        var slice: SliceObject = object(
            "shop/pods", age: 0, marks: #""labels": {"kubernetes.io/service-name": "web"}"#,
            #""addressType": "IPv4", "ports": [{"name": "web", "port": 3000}]"#)
        slice.isFromSelector = true
        slice.readyAddresses = (0..<count).map { "10.1.\($0 / 200).\($0 % 200)" }
        change(&slice)
        return slice
    }

    private func web(_ more: String = "", annotations: [String: String] = [:]) -> ServiceObject {
        service("shop/web", annotations: annotations, ports: Self.port, spec: Self.usual + more)
    }

    @Test func requestsGoToPodsUnlessKubernetesMustChoose() {
        let rows: [(ServiceObject, [SliceObject], [String], String?)] = [
            (web(), [slice()], Self.pods, nil),
            (web(), [slice(), slice { ($0.addressType, $0.readyAddresses) = ("IPv6", ["fd00::1"]) }], Self.pods, nil),
            (web(), [], Self.clusterIP, nil),
            (web(), [slice(count: 0)], Self.clusterIP, nil),
            (web(), [slice { $0.isCurrent = false }], Self.clusterIP, nil),
            (web(), [slice { ($0.addressType, $0.readyAddresses) = ("FQDN", ["a.test"]) }], Self.clusterIP, nil),
            (web(), [slice { $0.metadata.key.namespace = "other" }], Self.clusterIP, nil),
            (web(), [slice(), slice(count: 9) { $0.isFromSelector = false }], Self.pods, "SliceIgnored"),
            (web(), [slice(count: Destinations.podsMax + 1)], Self.clusterIP, "TooManyPods"),
            (web(annotations: ["balance": "cluster-ip"]), [slice()], Self.clusterIP, nil),
            (web(annotations: ["balance": "random"]), [slice()], [], "InvalidAnnotation"),
            (web(annotations: ["prot": "81"]), [slice()], Self.pods, "AnnotationIgnored"),
            (web(#", "internalTrafficPolicy": "Local""#), [slice()], Self.clusterIP, nil),
            (web(#", "sessionAffinity": "ClientIP""#), [slice()], Self.pods, nil),
            (service("shop/web", ports: #"{"name": "web", "port": 80, "appProtocol": "https"}"#), [slice()], Self.pods, "ProtocolIgnored"),
        ]
        for (number, (service, slices, addresses, reason)) in rows.enumerated() {
            let result = plan([service], [ingress("shop/i", ["a.test Prefix / web"])], slices: slices)
            for endpoint in ["web--shop", "ingress.a.test"] {
                #expect(result.routes[endpoint]?.backends.first?.map(\.settingText) ?? [] == addresses, "row \(number)")
            }
            for outcome in result.outcomes.values { #expect(outcome.complaints.first?.reason == reason, "row \(number)") }
        }
    }

    @Test(arguments: [("", "ProtocolIgnored"), ("http", String?.none)])
    func aPortNamedHTTPSExpectsTLS(appProtocol: String, reason: String?) {
        let one = service("shop/web", ports: #"{"name": "https", "port": 443, "appProtocol": "\#(appProtocol)"}"#)
        #expect(plan([one]).outcomes[one.metadata.key]?.complaints.first?.reason == reason)
    }

    @Test func tcpUsesTheClusterIP() {
        let result = plan([web(annotations: ["protocol": "tcp"])], slices: [slice()])
        #expect(result.summary == ["web--shop tcp://10.0.0.1:80"] && result.routes.isEmpty)
    }

    @Test func aHeadlessServiceSaysThatItHasTooManyPods() {
        let headless = service("shop/web", ports: Self.port, spec: #""clusterIP": "None", "selector": {"app": "a"}"#)
        let result = plan([headless], slices: [slice(count: Destinations.listenersMax + 1)])
        #expect(result.listeners.count == Destinations.listenersMax && result.summary.last == "shop/web TooManyPods")
    }
}
