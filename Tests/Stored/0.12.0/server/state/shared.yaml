endpoints:
  - "match=ada-wiki&login.provider=work&login.email_domains=example.com"
  - "match=ada-office-model&timeout=10m0s&access.allow=127.0.0.2/32"
  - "match=ada-office*&access.allow=127.0.0.2/32"
proxy.ports:
  - bind_addr: "127.0.0.1:14365-14366"
    route: agents
  - bind_addr: "127.0.0.1:14364"
    route: sni
    tenants: public
proxy.routes:
  - routed.localhost=ada-web
