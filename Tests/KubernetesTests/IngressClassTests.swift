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

    @Test(arguments: [
        ("nginx.ingress.kubernetes.io/auth-url", true), ("traefik.ingress.kubernetes.io/router.middlewares", true),
        ("konghq.com/plugins", true), ("piko/protocol", true), ("piko/endpoint", false), ("kubernetes.io/ingress.class", false),
        ("meta.helm.sh/release-name", false), ("external-dns.alpha.kubernetes.io/ttl", false), ("mynginx.org/x", false),
    ])
    func anIgnoredAnnotationIsNamed(name: String, isIgnored: Bool) {
        let one: IngressObject = object("shop/i", age: 0, marks: #""annotations": {"\#(name)": "secret"}"#, #""spec": {}"#)
        #expect(one.ignored.map(\.reason) == (isIgnored ? ["AnnotationIgnored"] : []))
        #expect(one.ignored.allSatisfy { $0.isWarning && $0.message.contains(name) && !$0.message.contains("secret") })
    }

    @Test(arguments: [("ImplementationSpecific /v[0-9]", true), ("ImplementationSpecific /v1.0", false), ("Prefix /a(b)", false)])
    func aPatternIsReported(path: String, isPattern: Bool) {
        #expect(ingress("shop/i", ["a.test \(path) a"]).ignored.map(\.reason) == (isPattern ? ["PatternIgnored"] : []))
    }
}
