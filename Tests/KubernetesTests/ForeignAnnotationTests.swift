// How the name of an annotation is judged.

import Testing

@testable import PikoKubernetes

@Suite struct ForeignAnnotationTests {
    /// The text is "NAME" or "NAME=VALUE".
    private func kind(_ text: String) -> ForeignAnnotation.Kind {
        let parts = text.split(separator: "=").map { String($0) }
        return ForeignAnnotation(name: parts[0], value: parts.dropFirst().joined()).kind(className: "piko")
    }

    @Test(arguments: [
        "auth-url", "basicAuth", "oauth", "authorization", "author-auth", "require-login", "oidc", "jwt-key", "acl", "web-acl-id", "wafv2",
        "inbound-cidrs", "ip_allowlist", "allow-list", "whitelist", "deny_list", "blacklist", "block-list", "source-range", "sourceRanges",
        "allowed-ip-ranges", "server-snippets", "plugins", "router.middlewares", "skipper-filter", "backend-config",
    ])
    func aGuardsWordCountsInAnyDomain(name: String) {
        #expect(kind("example.com/\(name)") == .guarding)
        #expect(kind("piko/\(name)") == .guarding)
    }

    @Test func ambassadorsConfigurationIsAGuard() { #expect(kind("getambassador.io/config") == .guarding) }

    @Test(arguments: [
        "example.com/author", "example.com/oracle-version", "example.com/catalog-info", "example.com/data-class", "example.com/config",
        "auth.example.com/team", "nothelm.sh/x", "helm.sh.example.com/x", "route.openshift.io/termination=passthrough",
    ])
    func otherNamesAreUnknown(text: String) { #expect(kind(text) == .unknown) }

    @Test(arguments: [
        "auth", "meta.helm.sh/release-name", "kubectl.kubernetes.io/last-applied-configuration", "cert-manager.io/cluster-issuer",
        "external-dns.alpha.kubernetes.io/hostname", "link.argocd.argoproj.io/login", "kustomize.toolkit.fluxcd.io/prune",
        "field.cattle.io/publicEndpoints", "prometheus.io/scrape", "kubernetes.io/ingress.class", "kubernetes.io/ingress.provider",
        "kubernetes.io/tls-acme", "piko/endpoint", "piko/timeout",
    ])
    func toolsAndUsersOwnNotesAreUnrelated(name: String) { #expect(kind(name) == .unrelated) }

    @Test(arguments: [
        "kubernetes.io/ingress.allow-http", "kubernetes.io/ingress.global-static-ip-name", "ingress.kubernetes.io/static-ip",
        "ingress.gcp.kubernetes.io/pre-shared-cert", "networking.gke.io/managed-certificates", "networking.gke.io/v1beta1.FrontendConfig",
        "kubernetes.azure.com/tls-cert-keyvault-uri", "nginx.ingress.kubernetes.io/custom-http-errors",
        "route.openshift.io/termination=edge", "haproxy.router.openshift.io/timeout", "higress.io/cors-allow-origin",
    ])
    func whatPlatformsAndChartsWriteIsHarmless(text: String) { #expect(kind(text) == .harmless) }
}
