# Values of the Piko chart. Every value is here, with its default; values.schema.json refuses others.

# -- Makes this a public server for invited users and tenants, like piko server --domain. Agents connect to this name, and endpoints get
# the names below it. It needs acme.acceptTerms, tls.proxy.secretName, or an ingress.proxy or gateway.proxy that terminates TLS.
domain: ""

acme:
  # -- Accept the CA's terms of service, and get certificates automatically. Needs domain.
  acceptTerms: false
  # -- The contact address for the account at the CA.
  email: ""
  # -- The CA's ACME directory. Empty: Let's Encrypt.
  directory: ""
  # -- The Secret with the roots (ca.crt) of a private CA: those of its directory and of the certificates that it issues.
  caSecretName: ""

# -- Whether a new release waits for a backup (docs/guides/kubernetes.md). It can stay set afterwards. Needs domain.
restore: false

# -- How many nodes the cluster has. null: 3 with domain, and otherwise 1.
# With autoscaling, what it begins with is autoscaling.minReplicas.
replicaCount: null

# -- Replaces the chart's name in names and labels. Alerts and dashboards in monitoring/ expect the job "piko", which is this name.
nameOverride: ""

# -- Replaces the whole name that objects begin with (by default the release's, with the chart's behind it where it lacks it).
fullnameOverride: ""

image:
  # -- Where the image is. If this is empty, build an image (docs/containers.md) and name it here.
  repository: ""
  # -- When nodes fetch it.
  pullPolicy: IfNotPresent
  # -- Its tag. By default the chart's appVersion.
  tag: ""
  # -- Its digest (sha256:…), which wins over the tag: what runs is then exactly what was tried.
  digest: ""

# -- Names of Secrets for private registries, as [{name: …}].
imagePullSecrets: []

serviceAccount:
  # -- Whether to make a service account. Piko never talks to Kubernetes, so the account needs no rights.
  create: true
  # -- Whether pods get the account's token. Piko has no use for it.
  automount: false
  # -- Annotations of the account.
  annotations: {}
  # -- Its name. By default the full name, or "default" where create is false.
  name: ""

# -- Labels for every object.
commonLabels: {}

# -- Annotations of the pods.
podAnnotations: {}

# -- Labels of the pods.
podLabels: {}

server:
  # -- The port for clients' requests.
  proxyPort: 8000
  # -- The port for agents.
  upstreamPort: 8001
  # -- The port for health, metrics, status and the page for people.
  adminPort: 8002
  # -- The port for the nodes' gossip, by TCP and UDP.
  gossipPort: 8003
  # -- The URL at which clients reach endpoints (proxy.public_url), such as https://*.piko.example.com. Agents show it, and nobody can
  # claim these names.
  publicUrl: ""
  # -- The host name at which agents connect. If set, the proxy port serves agents too, and upstreamPort stays closed.
  agentHost: ""
  # -- More ports for clients (docs/ports.md), for the proxy or the UDP Service. Each has a name, a port, and an endpointId or a route
  # (sni, redirect or agents). Optional: protocol (TCP or UDP), servicePort, lastPort for a range of agents' ports,
  # and config for other keys of proxy.ports.
  ports: []
  # -- Worker processes of a node. 0 means one for each processor that the container may use, which is all of the machine's without a
  # limit of CPU.
  workers: 2
  # -- Seconds in which a node that ends goes on as before, while /ready says 503: the time in which Services, Ingresses and load
  # balancers must have noticed. It is why no preStop hook is needed.
  shutdownDelay: 10
  # -- Which of the kernel's interfaces is used: auto, io_uring or epoll. Most container runtimes refuse io_uring; auto then takes epoll.
  # files/seccomp-io-uring.json is a profile that permits it (seccompProfile below).
  ioBackend: auto
  # -- The least severe log lines to write: debug, info, warn or error.
  logLevel: info
  # -- Any other keys of server.yaml (docs/configuration.md), laid over those that the chart writes. The file is read with
  # --config.expand-env: ${NAME} is an environment variable, and $$ stands for $. Secrets do not belong here but into Secrets: see auth,
  # tls, gossip and extraVolumes.
  config: {}

# -- Whether pods are replaced, one after the other, when the ConfigMap changes. Where false, nothing notices until each server is told
# to read its file again: kubectl exec POD -- piko server reload --server.control-socket /run/piko/server.sock
rollOnConfigChange: true

# -- Further arguments of piko server. Keys that are given here stay as they are at a reload.
extraArgs: []

# -- Environment variables, as in a pod's env.
env: []

# -- Sources of environment variables, as in a pod's envFrom.
envFrom: []

gossip:
  # -- Whether nodes believe only who has the cluster's key. Without, whoever reaches the gossip port can pass for a node.
  auth: true
  # -- The Secret that has the keys. Empty: the chart makes one, with a random key that stays the same over upgrades. Name one of your own
  # where the chart is rendered away from the cluster (helm template, Argo CD): Kubernetes refuses the new keys of a second rendering.
  existingSecret: ""
  # -- The keys in that Secret, in the order of their use: the first signs, all verify (docs/running-a-cluster.md says how they change).
  secretKeys: [gossip-key]
  # -- The entry of existingSecret that holds the records key (docs/security.md). The Secret that the chart makes always has one.
  recordsKey: ""

tls:
  proxy:
    # -- The Secret (kubernetes.io/tls) with the certificate of the proxy port. The server notices when it is renewed; no pod is restarted.
    secretName: ""
    # -- The Secret with the authorities (ca.crt) that sign clients' certificates. Clients then need one, and so do other nodes.
    clientCaSecretName: ""
  upstream:
    # -- The Secret (kubernetes.io/tls) with the certificate of the upstream port.
    secretName: ""
    # -- The Secret with the authorities (ca.crt) that sign agents' certificates. Agents then need one.
    clientCaSecretName: ""
  admin:
    # -- The Secret (kubernetes.io/tls) with the certificate of the admin port. Probes and the ServiceMonitor then use https.
    secretName: ""
  nodes:
    # -- The name that the certificates of other nodes must be for, which must be in that of the proxy port (and of the admin port).
    # Needed when tls.proxy is used: nodes reach each other by addresses, which are in no certificate.
    serverName: ""
    # -- The Secret with the authorities (ca.crt) that sign the nodes' certificates. Empty: those that the image trusts.
    caSecretName: ""
    # -- The Secret (kubernetes.io/tls) with the certificate that nodes show each other. Needed with tls.proxy.clientCaSecretName.
    secretName: ""

# Tokens (docs/tokens.md). A port takes any request until it has a key. Each key of a Secret is named by its key there.
auth:
  proxy:
    # -- The Secret that has the keys.
    secretName: ""
    # -- The key in the Secret that holds the secret of HS256, HS384 and HS512.
    hmacSecretKey: ""
    # -- The key in the Secret that holds an RSA public key in PEM.
    rsaPublicKey: ""
    # -- The key in the Secret that holds an elliptic curve public key in PEM.
    ecdsaPublicKey: ""
    # -- The key in the Secret that holds a key set (JWKS).
    jwks: ""
    # -- Where a key set (JWKS) is fetched from: an https URL. Excludes jwks.
    jwksEndpoint: ""
    # -- What a token's aud must name. Empty: it is not looked at.
    audience: ""
    # -- What a token's iss must be. Empty: it is not looked at.
    issuer: ""
    # -- Refuse tokens that name no endpoints. With domain and a public key, a key set or an issuer, you must write true or false.
    requireEndpoints: null
  # -- The same for agents, on the upstream port.
  upstream:
    secretName: ""
    hmacSecretKey: ""
    rsaPublicKey: ""
    ecdsaPublicKey: ""
    jwks: ""
    jwksEndpoint: ""
    audience: ""
    issuer: ""
    requireEndpoints: false
  # -- The same for the admin port; /health and /ready need no token there, so probes go on working. It knows no requireEndpoints.
  admin:
    secretName: ""
    hmacSecretKey: ""
    rsaPublicKey: ""
    ecdsaPublicKey: ""
    jwks: ""
    jwksEndpoint: ""
    audience: ""
    issuer: ""

service:
  proxy:
    # -- ClusterIP, NodePort or LoadBalancer. Empty: LoadBalancer if the pods terminate TLS for domain, and otherwise ClusterIP.
    type: ""
    # -- The port of the Service. null: 443 if the pods terminate TLS for domain, and otherwise 8000.
    port: null
    # -- The port on every machine, with NodePort and LoadBalancer. Empty: Kubernetes chooses.
    nodePort: null
    # -- Annotations, which many load balancers are configured by.
    annotations: {}
    # -- The class of the load balancer.
    loadBalancerClass: ""
    # -- Addresses that may connect to the load balancer.
    loadBalancerSourceRanges: []
    # -- Cluster, or Local: clients' addresses are then kept. The load balancer of a domain defaults to Local.
    externalTrafficPolicy: ""
  # -- The same for agents. Where they come from outside, use a LoadBalancer that carries TCP, and set auth.upstream
  # (docs/kubernetes.md).
  upstream:
    type: ClusterIP
    port: 8001
    nodePort: null
    annotations: {}
    loadBalancerClass: ""
    loadBalancerSourceRanges: []
    externalTrafficPolicy: ""
  # -- The Service for the UDP ports of server.ports. It has the settings of service.proxy, except those that you replace here:
  # type, annotations, loadBalancerClass, loadBalancerSourceRanges and externalTrafficPolicy.
  udp: {}
  admin:
    # -- The admin port shows everything, so its Service is reachable from the cluster only.
    port: 8002
    # -- Annotations.
    annotations: {}

ingress:
  proxy:
    # -- Whether clients come through an Ingress.
    enabled: false
    # -- The class of the Ingress controller.
    className: ""
    # -- Annotations, which many Ingress controllers are configured by: time limits, TLS to the backend.
    annotations: {}
    # -- Hosts. The first label of a request's host names the endpoint, so a wildcard is what is wanted. domain adds its own wildcard.
    hosts: ["*.piko.example.com"]
    # -- Certificates, as in an Ingress: [{secretName: …, hosts: […]}].
    tls: []
  # -- The same for agents. The Ingress must leave WebSockets alone for as long as they last. TCP endpoints want a LoadBalancer instead.
  upstream:
    enabled: false
    className: ""
    annotations: {}
    hosts: ["agents.piko.example.com"]
    tls: []

# Routes of the Gateway API, whose definitions must be in the cluster.
gateway:
  # -- Whether gRPC calls get their own rule and Service, whose appProtocol asks for HTTP/2. WebSockets and other requests keep HTTP/1.1.
  grpc: false
  # -- Whether the Gateway is GKE's own. Routes then have no timeouts, and each Service gets a HealthCheckPolicy and a GCPBackendPolicy.
  gke: false
  # -- The request timeout of HTTPRoutes. 0s means no limit. Empty leaves the field out, for Gateways that refuse it.
  requestTimeout: 0s
  proxy:
    # -- Whether clients come through a Gateway.
    enabled: false
    # -- The Gateways, as in a route: [{name: …, namespace: …, sectionName: …}].
    parentRefs: []
    # -- Hosts; as for the Ingress.
    hostnames: ["*.piko.example.com"]
    # -- Annotations.
    annotations: {}
  upstream:
    # -- Whether agents come through a Gateway.
    enabled: false
    # -- TCPRoute (carries everything; before Gateway API 1.6, it needs the experimental channel) or HTTPRoute (for HTTP endpoints).
    kind: TCPRoute
    # -- The Gateways.
    parentRefs: []
    # -- Hosts, of an HTTPRoute.
    hostnames: ["agents.piko.example.com"]
    # -- Annotations.
    annotations: {}

# -- Seconds that Kubernetes waits for a pod that ends before it kills it. Of them server.shutdownDelay is spent going on, five at the end are
# left for saying goodbye to the cluster, and the rest is the server's grace_period, in which requests that run may finish.
terminationGracePeriodSeconds: 60

# -- What a node asks for. Memory grows with connections and tunnels: docs/tuning.md says how much each takes.
resources:
  requests:
    cpu: 500m
    memory: 256Mi
  limits:
    memory: 1Gi

# -- The probe of the start, which may wait for the cluster (cluster.join_timeout is a minute). Laid over what the chart writes: an httpGet of
# /health at the admin port.
startupProbe:
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 60

# -- The probe of life: /health. A worker that dies is replaced by the server itself.
livenessProbe:
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 3

# -- The probe of readiness: /ready. It fails while a node joins or drains, but passes during server.shutdownDelay, because kube-proxy
# drops the traffic of a terminating pod that is not ready.
readinessProbe:
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 1

# -- Hooks of the container's life. None is needed: server.shutdownDelay does what a preStop hook that sleeps would do.
lifecycle: {}

# -- The pod's security context.
# Distant agents benefit from a sysctl here, but before Kubernetes 1.37 the baseline and restricted Pod Security levels forbid it. Read
# docs/kubernetes.md first.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch

# -- The container's security context. seccompProfile is below.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  privileged: false
  capabilities:
    drop: [ALL]

# -- The seccomp profile of pod and container. For io_uring install files/seccomp-io-uring.json on every machine and set
# {type: Localhost, localhostProfile: profiles/piko-io-uring.json} (docs/kubernetes.md).
seccompProfile:
  type: RuntimeDefault

podDisruptionBudget:
  # -- Whether evictions (of machines that are drained) are held back.
  enabled: true
  # -- The most nodes that may be missing: a number or a share.
  maxUnavailable: 1
  # -- The fewest nodes that must be there, in place of maxUnavailable.
  minAvailable: null

networkPolicy:
  # -- Whether connections to the pods are restricted. Gossip is for the cluster's own nodes only.
  enabled: true
  # -- Who may connect to the proxy port, as in a policy's from. Empty: everybody.
  proxyFrom: []
  # -- Who may connect to the upstream port. Empty: everybody.
  upstreamFrom: []
  # -- Who may connect to the admin port, besides the nodes themselves. Add Prometheus where it is in another namespace.
  adminFrom:
    - podSelector: {}
  egress:
    # -- Whether connections from the pods are restricted to the cluster's nodes, DNS and the rules below. domain adds HTTPS.
    enabled: true
    # -- Further rules, as in a policy's egress. A jwksEndpoint needs one for its server.
    rules: []

autoscaling:
  # -- Whether a HorizontalPodAutoscaler sets the number of nodes.
  enabled: false
  # -- The fewest nodes.
  minReplicas: 3
  # -- The most nodes.
  maxReplicas: 10
  # -- The CPU that it aims at, in percent of what is asked for. null: not looked at.
  targetCPUUtilizationPercentage: 70
  # -- The memory that it aims at. null: not looked at.
  targetMemoryUtilizationPercentage: null
  # -- Further metrics, as in an autoscaler.
  metrics: []
  # -- How fast it goes up and down. A node that goes sends its agents elsewhere, so down is slow.
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 600
      policies:
        - type: Pods
          value: 1
          periodSeconds: 120

serviceMonitor:
  # -- Whether to make a ServiceMonitor for the Prometheus Operator, whose definitions must be in the cluster.
  enabled: false
  # -- Labels by which a Prometheus finds it.
  labels: {}
  # -- How often metrics are read.
  interval: 15s
  # -- How long that may take.
  scrapeTimeout: 10s
  # -- The token for an admin port with auth, as {name: SECRET, key: KEY}.
  tokenSecret: {}
  # -- How the admin port's certificate is checked, as in a ServiceMonitor, when tls.admin is used.
  tlsConfig: {}
  # -- Rules for labels, as in a ServiceMonitor.
  metricRelabelings: []

topologySpread:
  # -- Whether nodes are spread over zones and machines.
  enabled: true
  # -- ScheduleAnyway: as far as it goes. DoNotSchedule: else they wait.
  whenUnsatisfiable: ScheduleAnyway

# -- Other rules of spreading, as in a pod, in place of topologySpread.
topologySpreadConstraints: []

# -- Affinity of the pods.
affinity: {}

# -- Labels of the machines that pods may run on.
nodeSelector: {}

# -- Taints that pods tolerate.
tolerations: []

# -- The pods' priority class.
priorityClassName: ""

# -- How a change reaches the pods. Piko needs one node at a time, which is what a StatefulSet does.
updateStrategy:
  type: RollingUpdate

# -- Seconds that a pod must be ready before the next is replaced: agents of the last one have found a place by then.
minReadySeconds: 10

# -- Parallel starts all pods at once; OrderedReady one after the other. A change always goes one pod after the other.
podManagementPolicy: Parallel

state:
  # -- Whether each node keeps tenants' usage totals and agents' claims on a persistent volume. Otherwise a replaced pod loses the
  # totals, and the claims are lost if all pods end at once. null: true with domain, and otherwise false.
  # To change this for an installed release, first run: kubectl delete statefulset NAME --cascade=orphan
  persistent: null
  # -- The storage class of the volumes. Empty: the cluster's default.
  storageClassName: ""
  # -- The size of each volume.
  size: 1Gi

# -- Volumes, as in a pod, such as further Secrets for server.config.
extraVolumes: []

# -- Where they are mounted in the container.
extraVolumeMounts: []

# -- Further containers of the pods.
extraContainers: []

# -- Further objects; templates in them are rendered.
extraObjects: []
