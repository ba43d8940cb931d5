endpoints:
  - "match=ada-wiki&login.provider=work&login.email_domains=example.com"
  - "match=ada-office-model&timeout=10m0s"
  - "match=ada-office*&access.allow=127.0.0.2/32"
proxy.access.allow: []
proxy.ports:
  - bind_addr: "127.0.0.1:14325-14326"
    route: agents
  - bind_addr: "127.0.0.1:14324"
    route: sni
proxy.routes:
  - routed.localhost=ada-web
