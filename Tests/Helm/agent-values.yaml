# Values for the agent's chart. With `says`, the chart must refuse them.
server: {url: "https://piko.example.com:8001", tokenSecretName: piko}
---
server: {url: "https://piko.example.com:8001", tenantId: acme, caSecretName: ca, clientCertSecretName: client}
controller: {namespaces: ["*"], class: partner, endpointPrefix: eu-, ingress: {enabled: false}}
config: {services: {timeout: 5m}}
imagePullSecrets: [{name: registry}]
priorityClassName: high
tolerations: [{key: edge, operator: Exists}]
---
server: {url: "http://piko:8001"}
listeners: [{endpoint_id: web, addr: "web.shop:80"}, {endpoint_id: db, addr: "db.shop:5432", protocol: tcp}]
---
says: server.url is needed
---
server: {url: "http://piko:8001"}
controller: {namespaces: ["*", shop]}
says: already includes every namespace
---
server: {url: "http://piko:8001"}
listeners: [{endpoint_id: web, addr: "web:80"}]
controller: {namespaces: [shop]}
says: set either listeners or controller.namespaces
---
invite: piko login https://piko.example.com --token e30.eyJzdWIiOiJldTEifQ.agent~e30.eyJzdWIiOiJldTEifQ.client
---
invite: piko login https://piko.example.com --token e30.eyJzdWIiOiJldTEifQ.agent~e30.eyJzdWIiOiJldTEifQ.client
controller: {endpointPrefix: us-}
says: controller.endpointPrefix must begin with eu1-
---
invite: piko login https://piko.example.com --token e30.eyJzdWIiOiJldTEifQ.agent~e30.eyJzdWIiOiJldTEifQ.client
server: {tokenSecretName: piko}
says: set either invite or server.tokenSecretName
---
invite: e30.e30.agent
says: invite must be the whole line
