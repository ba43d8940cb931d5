// Which Ingresses a controller serves, and what it says about the parts that it can't honour.

import PikoConfig
import Testing

@testable import PikoKubernetes

@Suite struct IngressClassTests {
    @Test(arguments: [
        ("piko", "piko", "piko/kubernetes", "", true), ("piko", "public", "piko/kubernetes", "", true),
        ("piko", "piko", "example.com/other", "", false), ("piko", "public", "example.com/other", "", false),
        ("piko", "partner", "piko/kubernetes", "piko-agent", false), ("partner", "partner", "piko/kubernetes", "piko-agent", true),
        ("partner", "public", "piko/kubernetes", "", false), ("partner", "public", "partner/kubernetes", "", true),
        ("piko", "public", "partner/kubernetes", "", false),
    ])
    func aClassCountsByItsController(own: String, name: String, controller: String, chart: String, isServed: Bool) throws {
        let text = """
            {"metadata": {"name": "\(name)", "labels": {"app.kubernetes.io/name": "\(chart)"}},
             "spec": {"controller": "\(controller)", "parameters": {"name": "x"}}}
            """
        let json = try APIDocument.parse(text.utf8)
        let classes = [IngressClassObject(try #require(Metadata(.ingressClass, json)), json, className: own)]
        let cluster = Cluster(
            services: [backend("a")], ingresses: [ingress("shop/i", className: name, ["a.test Prefix / a"])], slices: [], classes: classes)
        let expected = isServed ? ["ingress.a.test a.test", "shop/i ParametersIgnored"] : []
        #expect(Planner.plan(cluster.planned, KubernetesConfig()).summary == expected)
    }

    @Test func anUnknownAnnotationOfOursIsNamed() {
        let found = ingress("shop/i", [], annotations: ["piko/protocol": "secret", "piko/endpoint": "x"]).ignored
        #expect(found.map(\.reason) == ["AnnotationIgnored"])
        #expect(found.allSatisfy { $0.isWarning && $0.message.contains("(piko/protocol)") && !$0.message.contains("secret") })
    }
}
