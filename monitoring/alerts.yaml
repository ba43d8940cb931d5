# Alerts for Prometheus. The servers are the targets of the job `piko`, the agents those of the job `piko-agent` (as in prometheus.yaml beside
# this); clusters that don't belong together need jobs of their own, or another label that tells them apart, in the `by (…)` of the rules.
#
# A critical alert means that the operator must act. What a user can cause, such as by closing a laptop, is at most a warning.
# Each says in `action` what to do and in `document` where it is written. monitoring/tests.yaml has tests, and script/check-monitoring runs
# them and checks that every metric and label exists on a live server.
groups:
  - name: piko nodes
    rules:
      - alert: PikoNodeDown
        expr: up{job="piko"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "The admin port of {{ $labels.instance }} has not answered for two minutes."
          action: "Look whether the process runs (`piko server info` on its machine) and what its log said last. Other nodes of the cluster serve what agents they have."
          document: "docs/running-a-cluster.md#removing-a-node"
      - alert: PikoNodeNotReady
        expr: piko_workers_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No worker of {{ $labels.instance }} serves"
          description: "{{ $labels.instance }} answers, but for a minute none of its workers has been ready."
          action: "See why workers end: `piko_worker_restarts_total`, `piko_worker_start_failures_total`, and the log's lines at level error."
          document: "docs/security.md#stack-traces"
      - alert: PikoNodeDrains
        expr: max by (job) (piko_cluster_nodes{status="draining"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "A node of {{ $labels.job }} has been draining for half an hour"
          description: "{{ $value }} nodes get no new requests and let their agents go elsewhere; most likely a drain was begun and not finished."
          action: "`piko server status cluster nodes --status draining` says which. End it, or start it anew; public agents stay until they are stopped."
          document: "docs/reload.md#drain"
      - alert: PikoGenerationLingers
        expr: count by (job, instance) (count by (job, instance, generation) (piko_worker_resident_memory_bytes)) > 1
        for: 6h
        labels: {severity: info}
        annotations:
          summary: "Workers of an old generation live on at {{ $labels.instance }}"
          description: "{{ $value }} generations of workers have lived for six hours: long connections keep the old ones."
          action: "`/debug/connections` on the admin port says what they are. `reload.drain_timeout` bounds how long they may."
          document: "docs/reload.md#reload"
      - alert: PikoVersionsDiffer
        expr: count by (job) (count by (job, version) (piko_build_info)) > 1
        for: 6h
        labels: {severity: info}
        annotations:
          summary: "Nodes of {{ $labels.job }} run {{ $value }} versions"
          description: "For six hours not all nodes have run the same version: an upgrade was not finished, or was undone on a node."
          action: "Go on with the upgrade; its log says why a node went back (`not upgraded`)."
          document: "docs/reload.md#upgrade"
      - alert: PikoWorkerRestarts
        expr: increase(piko_worker_restarts_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A worker of {{ $labels.instance }} ended by itself"
          description: "{{ $value | humanize }} workers were replaced within a quarter of an hour. Their connections were lost."
          action: "The log has the stack of a worker that crashed (`stack of a worker`): report it. Signal 9 without a stack is the kernel, short of memory."
          document: "docs/security.md#stack-traces"
      - alert: PikoWorkersCannotStart
        expr: increase(piko_worker_start_failures_total[5m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} can't start workers"
          description: "Descriptors, processes or memory are short on the machine of {{ $labels.instance }}."
          action: "The log says which. Raise LimitNOFILE, TasksMax or MemoryMax of its unit, or find out what else uses them."
          document: "docs/limits.md#connections"
      - alert: PikoDescriptorsShort
        expr: process_open_fds{job="piko"} / process_max_fds{job="piko"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its descriptors"
          description: "The supervisor of {{ $labels.instance }} has nearly as many descriptors open as it may."
          action: "Raise LimitNOFILE (`ulimit -n`) and restart the node; `piko_connections_open` says whether the connections are meant to be so many."
          document: "docs/limits.md#connections"
      - alert: PikoWorkerDescriptorsShort
        expr: >-
          max by (job, instance) (sum by (job, instance, generation, worker) (piko_worker_connections))
          / on (job, instance) process_max_fds{job="piko"} > 0.7
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A worker of {{ $labels.instance }} has connections for {{ $value | humanizePercentage }} of its descriptors"
          description: "It needs some descriptors besides, and then stops accepting."
          action: "Raise LimitNOFILE (`ulimit -n`), start more workers (`server.workers`), or bound connections (`proxy.limits.max_connections`)."
          document: "docs/limits.md#connections"
      - alert: PikoAcceptPaused
        expr: increase(piko_accept_pauses_total[5m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} stops accepting now and then"
          description: "Descriptors or memory are short; new connections wait in the kernel."
          action: "Raise LimitNOFILE, or bound connections (`proxy.limits.max_connections`, `upstream.limits.max_tunnels`)."
          document: "docs/limits.md#connections"
      - alert: PikoOutOfDescriptors
        expr: piko_problems{problem="descriptor_limit"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is out of file descriptors"
          description: "Connections wait or fail."
          action: "Raise LimitNOFILE (`ulimit -n`) and restart the node, or start more workers (`server.workers`)."
          document: "docs/troubleshooting.md#problems"
      - alert: PikoCertificateExpiresSoon
        expr: piko_problems{problem="certificate", severity="warning"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires soon or cannot be ordered"
          description: "Clients, agents or other nodes will then reject the node."
          action: "`piko server status problems` names the cause. Replace a certificate that you supply; for an automatic one, fix the cause and run `piko server certificates --retry`."
          document: "docs/troubleshooting.md#problems"
      - alert: PikoCertificateInvalid
        expr: piko_problems{problem="certificate", severity="critical"} > 0
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.instance }} is missing, has expired or is not valid yet"
          description: "Clients, agents or other nodes reject the node."
          action: "`piko server status problems` names the cause. Correct the clock, or replace a certificate that you supply; for an automatic one, fix the cause and run `piko server certificates --retry`."
          document: "docs/troubleshooting.md#problems"
      - alert: PikoStateFolderFull
        expr: max by (job, instance) (piko_problems{problem="state_dir"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The state folder of {{ $labels.instance }} is full or not writable"
          description: "A restart may lose usage totals and other state."
          action: "Free some space in `server.state_dir`, or fix its permissions."
          document: "docs/troubleshooting.md#problems"
      - alert: PikoStateLost
        expr: max by (job, instance) (piko_problems{problem="state_lost"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost stored state"
          description: "A file was damaged, or a key was missing and has been created anew."
          action: "`piko server status problems` names the file. Restore it from a backup, or accept the loss."
          document: "docs/troubleshooting.md#lost-state"
      - alert: PikoRecordsFail
        expr: piko_problems{problem="records", severity="critical"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot store or share records"
          description: "It may admit revoked users, or lose changes at a restart."
          action: "`piko server status problems` names the cause."
          document: "docs/troubleshooting.md#problems"
      - alert: PikoRecordsAtRisk
        expr: piko_problems{problem="records", severity="warning"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The records of {{ $labels.instance }} need attention"
          description: "The node is cut off, the records are near their limit, or the cluster has no records key."
          action: "`piko server status problems` names the cause."
          document: "docs/troubleshooting.md#problems"
      - alert: PikoConfigurationMistake
        expr: max by (job, instance) (piko_problems{problem="configuration"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} started despite a mistake in its configuration"
          description: "A port or tenant may be closed, and the next reload will be refused."
          action: "`piko server status problems` names the setting. Fix it and reload."
          document: "docs/troubleshooting.md#problems"
      - alert: PikoProblem
        expr: max by (job, instance, problem) (piko_problems{problem!~"certificate|configuration|descriptor_limit|log_dropped|records|state_dir|state_lost|worker_failed"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has the problem {{ $labels.problem }}"
          description: "This rule covers the problems that have no rule of their own, such as an expiring token or a failing webhook."
          action: "`piko server status problems` names the cause and the cure."
          document: "docs/troubleshooting.md#problems"
      - alert: PikoServerFailsRequests
        expr: sum by (job, instance, cause) (rate(piko_failures_total{cause=~"node_unreachable|worker_failed|descriptor_limit|overloaded"}[5m])) > 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Requests at {{ $labels.instance }} fail inside Piko: {{ $labels.cause }}"
          description: "{{ $value | humanize }} requests a second. The services may be fine."
          action: "Run `piko server status problems --output table`."
          document: "docs/troubleshooting.md#problems"
      - alert: PikoLoopLag
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(piko_loop_turn_seconds_bucket[5m]))) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Event loops of {{ $labels.instance }} keep everything waiting for {{ $value | humanizeDuration }}"
          description: "One in a hundred turns of the event loops takes longer than 50 ms; all connections of the worker wait meanwhile."
          action: "`/debug/loops` says which worker. Is the machine too busy (steal, other processes)? If not, profile the worker."
          document: "docs/tuning.md#event-loop-lag"
      - alert: PikoLogLinesDropped
        expr: increase(piko_log_lines_dropped_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} loses log lines"
          description: "{{ $value | humanize }} lines within five minutes: whoever reads the log is slower than it is written."
          action: "Find out what slows the reader down, or log less (`proxy.access_log.disable`, `log.level`)."
          document: "docs/configuration.md#server"
      - alert: PikoControlErrors
        expr: increase(piko_control_errors_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Processes of {{ $labels.instance }} refuse each other's messages"
          description: "{{ $value | humanize }} messages within a quarter of an hour. That is a fault of the program, or of an upgrade between versions that don't fit."
          action: "Report it with the log around it."
          document: "docs/dev/protocol-control.md#message"
      - alert: PikoPipesShort
        expr: rate(piko_pump_pipe_shortages_total[5m]) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} copies bytes for want of pipes"
          description: "{{ $value | humanize }} flows a second could have no pipe, so that their bytes are copied, which costs processor time."
          action: "Raise /proc/sys/fs/pipe-user-pages-soft, or the limit of descriptors."
          document: "docs/tuning.md#slabs-and-pools"

  - name: piko requests
    rules:
      - alert: PikoNoUpstream
        expr: rate(piko_proxy_requests_without_upstream_total[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests at {{ $labels.instance }} for endpoints without an agent"
          description: "{{ $value | humanize }} requests a second go to endpoints that nobody serves."
          action: "The access log names them (status 502, `endpoint-id`). Start their agents, or find the clients with the wrong name."
          document: "docs/reload.md#waiting-for-an-agent"
      - alert: PikoRequestsFail
        expr: >-
          sum by (job) (rate(piko_proxy_requests_total{status=~"5.."}[5m])) / sum by (job) (rate(piko_proxy_requests_total[5m])) > 0.05
          and sum by (job) (rate(piko_proxy_requests_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests of {{ $labels.job }} fail"
          description: "They are answered with a status of 500 or more: by services, or because of agents or nodes."
          action: "Run `piko server status failures --output table` to see the endpoints and causes."
          document: "docs/troubleshooting.md#symptoms"
      - alert: PikoUpstreamsFail
        expr: sum by (job, instance) (rate(piko_proxy_request_upstream_errors_total[5m]) + rate(piko_proxy_request_timeouts_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Upstreams of {{ $labels.instance }} break, or don't answer in time"
          description: "{{ $value | humanize }} requests a second."
          action: "`/status/upstream/traffic` says which endpoints; look at their agents and services."
          document: "docs/limits.md#requests"
      - alert: PikoLatency
        expr: histogram_quantile(0.99, sum by (job, le) (rate(piko_proxy_request_latency_seconds_bucket{status!="101"}[5m]))) > 2.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "p99 of the requests of {{ $labels.job }} is {{ $value | humanizeDuration }}"
          description: "Latency is counted to the end of the answer: where long downloads or event streams are served, raise the threshold.\
            {{ $time := printf `sum by (tenant, endpoint) (rate(piko_endpoint_request_seconds_total{job=%q}[5m]))` $labels.job }}\
            {{ $count := printf `sum by (tenant, endpoint) (rate(piko_endpoint_requests_total{job=%q}[5m]))` $labels.job }}\
            {{ range printf `topk(1, %s / (%s > 0))` $time $count | query }} The slowest endpoint is
            {{ with .Labels.tenant }}{{ . }}/{{ end }}{{ .Labels.endpoint }}, with a mean of {{ .Value | humanizeDuration }}.{{ end }}"
          action: "Compare it with the time to first byte and with the endpoints' mean times (dashboard of the proxy), then with the loops' turns."
          document: "docs/tuning.md#profiling"
      - alert: PikoConnectionsRefused
        expr: sum by (job, instance, reason) (rate(piko_connections_refused_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections: {{ $labels.reason }}"
          description: "{{ $value | humanize }} connections a second are closed unread."
          action: "The log names addresses. Raise the limit or widen the list where they are clients of yours; otherwise it does what it is for."
          document: "docs/limits.md#connections"
      - alert: PikoRefusedByLimit
        expr: sum by (job, instance) (rate(piko_refused_by_limit_total[5m]) + rate(piko_upstreams_refused_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is at a limit"
          description: "{{ $value | humanize }} connections, tunnels, streams or requests a second are turned away."
          action: "The table says which limits count here: waiting requests, tunnels, questions about unknown endpoints. Raise the one, or add nodes."
          document: "docs/limits.md#requests"
      - alert: PikoRefusedByQuota
        expr: sum by (job, instance, limit) (rate(piko_refused_by_quota_total[5m])) > 1
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "Somebody uses more than he may at {{ $labels.instance }}: {{ $labels.limit }}"
          description: "{{ $value | humanize }} requests or tunnels a second are refused because of the limits of a token or tenant."
          action: "The access log has the tenant and the endpoint (status 429). Give out a token with other limits, or leave it so."
          document: "docs/tokens.md#limits"
      - alert: PikoTokensRefused
        expr: rate(piko_auth_requests_refused_total[5m]) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses many tokens"
          description: "{{ $value | humanize }} requests a second have no token that permits them: keys that were changed, tokens that are over, or somebody who tries."
          action: "At `log.level: debug` the log says why. Compare keys and clocks with who issues them."
          document: "docs/tokens.md#error-responses"
      - alert: PikoHandshakesFail
        expr: >-
          rate(piko_tls_handshakes_failed_total[5m]) > 1
          and rate(piko_tls_handshakes_failed_total[5m]) > 0.2 * (rate(piko_tls_handshakes_total[5m]) + rate(piko_tls_handshakes_failed_total[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "TLS handshakes of {{ $labels.instance }} fail"
          description: "{{ $value | humanize }} a second, and more than a fifth of all: a certificate that is over or not trusted, or clients that speak no TLS 1.2."
          action: "At `log.level: debug` the log says why. See until when the certificates are good."
          document: "docs/tls.md#server-ports"
      - alert: PikoTunnelsBreakTheProtocol
        expr: rate(piko_upstreams_protocol_errors_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Agents of {{ $labels.instance }} break the protocol"
          description: "{{ $value | humanize }} tunnels a second were ended for it."
          action: "Compare agents' versions (`/status/upstream/tunnels`), and see what is between them and the server that may change what it carries."
          document: "docs/limits.md#tunnels"

  - name: piko cluster
    rules:
      - alert: PikoNodesUnreachable
        expr: max by (job) (piko_cluster_nodes{status="unreachable"}) > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }} can't be reached"
          description: "At least one node can't reach them. A member stays unreachable until it returns or is removed."
          action: "`piko server status cluster nodes --status unreachable` says which. Look at the machine and at the network (UDP and TCP of the gossip port). If it is gone for good, run `piko nodes remove`."
          document: "docs/running-a-cluster.md#removing-a-node"
      - alert: PikoNodesDisagree
        expr: max by (job) (piko_cluster_nodes{status="active"}) != min by (job) (piko_cluster_nodes{status="active"})
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "The nodes of {{ $labels.job }} disagree about who is there"
          description: "One sees {{ $value }} active nodes, another fewer: the cluster is split, or one of the nodes is alone."
          action: "Compare `piko server status cluster nodes` of the nodes, and their keys (`cluster.gossip.secret_keys`) and `cluster.join`. It heals by itself when they reach each other."
          document: "docs/running-a-cluster.md#joining"
      - alert: PikoGossipForeign
        expr: sum by (job, instance, reason) (rate(piko_gossip_dropped_total{reason=~"signature|cluster|replay|envelope"}[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets gossip that is not its cluster's: {{ $labels.reason }}"
          description: "{{ $value | humanize }} a second: nodes with another key or cluster, clocks more than 30 s apart, or an attacker."
          action: "Compare keys, `cluster.id` and clocks of the nodes; the gossip port should be open to nodes only."
          document: "docs/running-a-cluster.md#keys"
      - alert: PikoGossipDropped
        expr: sum by (job, instance, reason) (rate(piko_gossip_dropped_total{reason!~"signature|cluster|replay|envelope"}[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops gossip: {{ $labels.reason }}"
          description: "{{ $value | humanize }} a second. late and crowded: the node is too slow for what comes; malformed, oversized and too_long: not of our nodes."
          action: "See whether the supervisor gets its share of the processors, and who sends to the gossip port."
          document: "docs/security.md#gossip"
      - alert: PikoGossipRefused
        expr: sum by (job, instance, kind) (rate(piko_gossip_refused_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows as many {{ $labels.kind }} as it may"
          description: "What others tell beyond it is refused, so that the node does not know all of the cluster."
          action: "See who makes so many; the bounds are constants."
          document: "docs/security.md#gossip"
      - alert: PikoNodesCannotConnect
        expr: rate(piko_proxy_node_dial_failures_total[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't connect to other nodes"
          description: "{{ $value | humanize }} attempts a second to reach another node's proxy port fail."
          action: "`piko server status problems` names the node and the error. Check its certificate, the network and `proxy.advertise_addr`."
          document: "docs/running-a-cluster.md#joining"
      - alert: PikoNodesNotProven
        expr: rate(piko_proxy_node_proofs_refused_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not believe requests of other nodes"
          description: "{{ $value | humanize }} a second can't prove that they come from a node: other keys, clocks more than 30 s apart, or an attacker."
          action: "Compare clocks and keys of the nodes."
          document: "docs/running-a-cluster.md#keys"

  - name: piko agents
    rules:
      - alert: PikoAgentsLeft
        expr: sum by (job) (piko_upstreams_connected_upstreams) < 0.7 * sum by (job) (piko_upstreams_connected_upstreams offset 15m)
        for: 2m
        labels: {severity: info}
        annotations:
          summary: "Agents of {{ $labels.job }} are gone"
          description: "{{ $value }} tunnels are connected, more than 30 % fewer than a quarter of an hour ago."
          action: "Agents come back by themselves. Can they reach the upstream port (load balancer, certificate, token)? Their logs say what refuses them."
          document: "docs/agent.md#reconnecting"
      - alert: PikoAgentDown
        expr: up{job="piko-agent"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent {{ $labels.instance }} does not answer"
          description: "Its metrics port has not answered for five minutes: what it serves is likely unserved."
          action: "Look whether it runs, and what its log said last."
          document: "docs/agent.md#metrics"
      - alert: PikoAgentNotConnected
        expr: piko_agent_connected == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.endpoint }} at {{ $labels.instance }} is not connected"
          description: "The agent runs, and has had no connection to its server for two minutes."
          action: "The agent's log says why connecting fails; `piko agent diagnose` goes through it step by step."
          document: "docs/troubleshooting.md#an-agent-piko-agent-diagnose"
      - alert: PikoAgentServiceFails
        expr: >-
          sum by (job, instance, endpoint) (rate(piko_agent_requests_total{status=~"502|504"}[5m]))
          / sum by (job, instance, endpoint) (rate(piko_agent_requests_total[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The service behind {{ $labels.endpoint }} fails at {{ $labels.instance }}"
          description: "{{ $value | humanizePercentage }} of its requests end because the agent can't reach the service, or it does not answer in time."
          action: "Look whether the service runs where `listeners[].addr` says; the agent's log says why."
          document: "docs/agent.md#http-listeners"
