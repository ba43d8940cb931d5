# Values of the Piko agent chart. Every value is here, with its default; values.schema.json refuses others.

# -- How many pods run. Each one serves everything.
replicaCount: 2

# -- Replaces the name of the objects, which is RELEASE-piko-agent by default.
fullnameOverride: ""

image:
  # -- Where the image is. If this is empty, build an image (docs/containers.md) and name it here.
  repository: ""
  # -- When nodes fetch it.
  pullPolicy: IfNotPresent
  # -- Defaults to the chart's appVersion.
  tag: ""
  # -- A digest (sha256:…) overrides the tag.
  digest: ""

# -- Secrets for private registries, as [{name: …}].
imagePullSecrets: []

# -- The line that piko users invite prints; pass it with --set-file. It gives the server's URL, the token and the endpoints' prefix.
invite: ""

server:
  # -- Required without an invite: the URL of the server's upstream port.
  url: ""
  # -- The tenant, if the server has tenants.
  tenantId: ""
  # -- The Secret with the token. A renewed token is used without a restart.
  tokenSecretName: ""
  # -- The token's key in that Secret.
  tokenSecretKey: token
  # -- The Secret with the CA (ca.crt) of the server's certificate. Empty: the CAs of the image.
  caSecretName: ""
  # -- The Secret (kubernetes.io/tls) with a client certificate, if the server requires one.
  clientCertSecretName: ""

# -- Fixed listeners, as in agent.yaml: [{endpoint_id: web, addr: "web.shop:80"}]. If set, a plain agent runs instead of the controller,
# and it gets no access to the Kubernetes API.
listeners: []

controller:
  # -- The namespaces to watch. Empty: the release's namespace. ["*"]: all of them.
  namespaces: []
  # -- The Ingress class, and the prefix of the label and the annotations. Give each controller in a cluster its own.
  class: piko
  # -- Goes in front of every endpoint name, so that several clusters can share a server. An invite makes it the user's name and a hyphen.
  endpointPrefix: ""
  # -- Also expose ExternalName Services and Services without a selector, which can lead to any address.
  allowExternal: false
  ingress:
    # -- Whether to serve Ingresses.
    enabled: true
    # -- Whether to create the IngressClass, and let the controller read IngressClasses. Both need rights to the whole cluster.
    # Without them, the controller serves the Ingresses that name its class.
    createClass: true
    # -- The server's public name or IP address, for the status of Ingresses. Empty: the host in server.url.
    address: ""

# -- Any other keys of the configuration file (docs/configuration.md). ${NAME} is an environment variable, and $$ stands for $.
config: {}

# -- Environment variables, as in a pod's env. Set HTTPS_PROXY here to reach the server through a proxy.
env: []

# -- The port for /metrics and the probes.
metricsPort: 5000

# -- Seconds that Kubernetes waits for a terminating pod. Running requests get all but five of them.
terminationGracePeriodSeconds: 60

# -- Memory grows with listeners and connections.
resources:
  requests:
    cpu: 100m
    memory: 64Mi
  limits:
    memory: 512Mi

# -- The pod's security context.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  seccompProfile:
    type: RuntimeDefault

# -- The container's security context.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

podDisruptionBudget:
  # -- Whether to allow only one eviction at a time.
  enabled: true

# -- Annotations of the pods.
podAnnotations: {}

# -- Labels of the pods.
podLabels: {}

# -- Affinity of the pods. They are spread over machines anyway.
affinity: {}

# -- Labels of the machines that pods may run on.
nodeSelector: {}

# -- Taints that pods tolerate.
tolerations: []

# -- The pods' priority class.
priorityClassName: ""

# -- Further volumes, as in a pod.
extraVolumes: []

# -- Where they are mounted.
extraVolumeMounts: []
