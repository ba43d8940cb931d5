endpoints:
  - "match=ada-wiki&login.provider=work&login.email_domains=example.com"
  - "match=ada-office*&access.allow=127.0.0.2/32"
proxy.issuers:
  - id: company
    issuer: https://id.test/
    jwks.endpoint: http://127.0.0.1:14392/none
proxy.ports:
  - bind_addr: "127.0.0.1:14385-14386"
    route: agents
  - bind_addr: "127.0.0.1:14384"
    route: sni
proxy.routes:
  - routed.localhost=ada-web
