# Tests of alerts.yaml: promtool test rules monitoring/tests.yaml
rule_files: [alerts.yaml]
evaluation_interval: 30s
tests:
  - name: a node that is down, and one that is not
    interval: 30s
    input_series:
      - {series: 'up{job="piko", instance="a:8002"}', values: "1x4 0x20"}
      - {series: 'up{job="piko", instance="b:8002"}', values: "1x24"}
    alert_rule_test:
      - {eval_time: 2m, alertname: PikoNodeDown, exp_alerts: []}
      - {eval_time: 4m, alertname: PikoNodeDown, exp_alerts: []}
      - eval_time: 6m
        alertname: PikoNodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: piko, instance: "a:8002"}
            exp_annotations:
              summary: "a:8002 does not answer"
              description: "The admin port of a:8002 has not answered for two minutes."
              action: "Look whether the process runs (`piko server info` on its machine) and what its log said last. Other nodes of the cluster serve what agents they have."
              document: "docs/running-a-cluster.md#removing-a-node"

  - name: a cluster that is split
    interval: 30s
    input_series:
      - {series: 'piko_cluster_nodes{job="piko", instance="a:8002", status="active"}', values: "3x4 2x20"}
      - {series: 'piko_cluster_nodes{job="piko", instance="b:8002", status="active"}', values: "3x4 2x20"}
      - {series: 'piko_cluster_nodes{job="piko", instance="c:8002", status="active"}', values: "3x4 1x20"}
      - {series: 'piko_cluster_nodes{job="other", instance="d:8002", status="active"}', values: "1x24"}
    alert_rule_test:
      - {eval_time: 2m, alertname: PikoNodesDisagree, exp_alerts: []}
      - {eval_time: 5m, alertname: PikoNodesDisagree, exp_alerts: []}
      - eval_time: 7m
        alertname: PikoNodesDisagree
        exp_alerts:
          - exp_labels: {severity: critical, job: piko}
            exp_annotations:
              summary: "The nodes of piko disagree about who is there"
              description: "One sees 2 active nodes, another fewer: the cluster is split, or one of the nodes is alone."
              action: "Compare `piko server status cluster nodes` of the nodes, and their keys (`cluster.gossip.secret_keys`) and `cluster.join`. It heals by itself when they reach each other."
              document: "docs/running-a-cluster.md#joining"

  - name: one request in ten fails, of two a second; and all of a few fail
    interval: 1m
    input_series:
      - {series: 'piko_proxy_requests_total{job="piko", instance="a:8002", status="200", method="GET"}', values: "0+108x20"}
      - {series: 'piko_proxy_requests_total{job="piko", instance="a:8002", status="502", method="GET"}', values: "0+12x20"}
      - {series: 'piko_proxy_requests_total{job="quiet", instance="b:8002", status="502", method="GET"}', values: "0+2x20"}
    alert_rule_test:
      - eval_time: 15m
        alertname: PikoRequestsFail
        exp_alerts:
          - exp_labels: {severity: warning, job: piko}
            exp_annotations:
              summary: "10% of the requests of piko fail"
              description: "They are answered with a status of 500 or more: by services, or because of agents or nodes."
              action: "Run `piko server status failures --output table` to see the endpoints and causes."
              document: "docs/troubleshooting.md#symptoms"

  - name: one of two tenants' web is slow
    interval: 1m
    input_series:
      - {series: 'piko_proxy_request_latency_seconds_bucket{job="piko", instance="a:8002", status="200", le="4"}', values: "0+90x30"}
      - {series: 'piko_proxy_request_latency_seconds_bucket{job="piko", instance="a:8002", status="200", le="+Inf"}', values: "0+100x30"}
      - {series: 'piko_endpoint_requests_total{job="piko", tenant="acme", endpoint="web"}', values: "0+90x30"}
      - {series: 'piko_endpoint_request_seconds_total{job="piko", tenant="acme", endpoint="web"}', values: "0+9x30"}
      - {series: 'piko_endpoint_requests_total{job="piko", tenant="beta", endpoint="web"}', values: "0+10x30"}
      - {series: 'piko_endpoint_request_seconds_total{job="piko", tenant="beta", endpoint="web"}', values: "0+80x30"}
    alert_rule_test:
      - eval_time: 20m
        alertname: PikoLatency
        exp_alerts:
          - exp_labels: {severity: warning, job: piko}
            exp_annotations:
              summary: "p99 of the requests of piko is 4s"
              description: "Latency is counted to the end of the answer: where long downloads or event streams are served, raise the threshold.
                The slowest endpoint is beta/web, with a mean of 8s."
              action: "Compare it with the time to first byte and with the endpoints' mean times (dashboard of the proxy), then with the loops' turns."
              document: "docs/tuning.md#profiling"

  - name: turns of 100 ms, and of 1 ms
    interval: 1m
    input_series:
      - {series: 'piko_loop_turn_seconds_bucket{job="piko", instance="a:8002", le="0.05"}', values: "0+90x30"}
      - {series: 'piko_loop_turn_seconds_bucket{job="piko", instance="a:8002", le="0.1"}', values: "0+100x30"}
      - {series: 'piko_loop_turn_seconds_bucket{job="piko", instance="a:8002", le="+Inf"}', values: "0+100x30"}
      - {series: 'piko_loop_turn_seconds_bucket{job="piko", instance="b:8002", le="0.05"}', values: "0+100x30"}
      - {series: 'piko_loop_turn_seconds_bucket{job="piko", instance="b:8002", le="0.1"}', values: "0+100x30"}
      - {series: 'piko_loop_turn_seconds_bucket{job="piko", instance="b:8002", le="+Inf"}', values: "0+100x30"}
    alert_rule_test:
      - eval_time: 20m
        alertname: PikoLoopLag
        exp_alerts:
          - exp_labels: {severity: warning, job: piko, instance: "a:8002"}
            exp_annotations:
              summary: "Event loops of a:8002 keep everything waiting for 95ms"
              description: "One in a hundred turns of the event loops takes longer than 50 ms; all connections of the worker wait meanwhile."
              action: "`/debug/loops` says which worker. Is the machine too busy (steal, other processes)? If not, profile the worker."
              document: "docs/tuning.md#event-loop-lag"

  - name: a worker that crashes
    interval: 1m
    input_series:
      - {series: 'piko_worker_restarts_total{job="piko", instance="a:8002"}', values: "0x10 1x30"}
    alert_rule_test:
      - {eval_time: 9m, alertname: PikoWorkerRestarts, exp_alerts: []}
      - eval_time: 15m
        alertname: PikoWorkerRestarts
        exp_alerts:
          - exp_labels: {severity: warning, job: piko, instance: "a:8002"}
            exp_annotations:
              summary: "A worker of a:8002 ended by itself"
              description: "1 workers were replaced within a quarter of an hour. Their connections were lost."
              action: "The log has the stack of a worker that crashed (`stack of a worker`): report it. Signal 9 without a stack is the kernel, short of memory."
              document: "docs/security.md#stack-traces"
      - {eval_time: 35m, alertname: PikoWorkerRestarts, exp_alerts: []}

  - name: a worker with connections for nine tenths of its descriptors
    interval: 1m
    input_series:
      - {series: 'process_max_fds{job="piko", instance="a:8002"}', values: "1000x20"}
      - {series: 'piko_worker_connections{job="piko", instance="a:8002", worker="1", generation="1", port="proxy"}', values: "300x20"}
      - {series: 'piko_worker_connections{job="piko", instance="a:8002", worker="1", generation="1", port="upstream"}', values: "600x20"}
      - {series: 'piko_worker_connections{job="piko", instance="a:8002", worker="2", generation="1", port="proxy"}', values: "300x20"}
    alert_rule_test:
      - eval_time: 10m
        alertname: PikoWorkerDescriptorsShort
        exp_alerts:
          - exp_labels: {severity: warning, job: piko, instance: "a:8002"}
            exp_annotations:
              summary: "A worker of a:8002 has connections for 90% of its descriptors"
              description: "It needs some descriptors besides, and then stops accepting."
              action: "Raise LimitNOFILE (`ulimit -n`), start more workers (`server.workers`), or bound connections (`proxy.limits.max_connections`)."
              document: "docs/limits.md#connections"

  - name: half of the agents leave
    interval: 1m
    input_series:
      - {series: 'piko_upstreams_connected_upstreams{job="piko", instance="a:8002"}', values: "10x20 0x20"}
      - {series: 'piko_upstreams_connected_upstreams{job="piko", instance="b:8002"}', values: "10x40"}
    alert_rule_test:
      - {eval_time: 19m, alertname: PikoAgentsLeft, exp_alerts: []}
      - eval_time: 25m
        alertname: PikoAgentsLeft
        exp_alerts:
          - exp_labels: {severity: info, job: piko}
            exp_annotations:
              summary: "Agents of piko are gone"
              description: "10 tunnels are connected, more than 30 % fewer than a quarter of an hour ago."
              action: "Agents come back by themselves. Can they reach the upstream port (load balancer, certificate, token)? Their logs say what refuses them."
              document: "docs/agent.md#reconnecting"

  - name: gossip with a wrong signature
    interval: 1m
    input_series:
      - {series: 'piko_gossip_dropped_total{job="piko", instance="a:8002", reason="signature"}', values: "0+60x20"}
      - {series: 'piko_gossip_dropped_total{job="piko", instance="a:8002", reason="late"}', values: "0x20"}
    alert_rule_test:
      - {eval_time: 15m, alertname: PikoGossipDropped, exp_alerts: []}
      - eval_time: 15m
        alertname: PikoGossipForeign
        exp_alerts:
          - exp_labels: {severity: warning, job: piko, instance: "a:8002", reason: signature}
            exp_annotations:
              summary: "a:8002 gets gossip that is not its cluster's: signature"
              description: "1 a second: nodes with another key or cluster, clocks more than 30 s apart, or an attacker."
              action: "Compare keys, `cluster.id` and clocks of the nodes; the gossip port should be open to nodes only."
              document: "docs/running-a-cluster.md#keys"

  - name: a node that is cut off, and then cannot store records
    interval: 1m
    input_series:
      - {series: 'piko_problems{job="piko", instance="a:8002", problem="records", severity="warning"}', values: "1x20"}
      - {series: 'piko_problems{job="piko", instance="a:8002", problem="records", severity="critical"}', values: "0x9 1x10"}
    alert_rule_test:
      - {eval_time: 10m, alertname: PikoRecordsFail, exp_alerts: []}
      - eval_time: 16m
        alertname: PikoRecordsFail
        exp_alerts:
          - exp_labels: {severity: critical, job: piko, instance: "a:8002", problem: records}
            exp_annotations:
              summary: "a:8002 cannot store or share records"
              description: "It may admit revoked users, or lose changes at a restart."
              action: "`piko server status problems` names the cause."
              document: "docs/troubleshooting.md#problems"
      - {eval_time: 10m, alertname: PikoRecordsAtRisk, exp_alerts: []}
      - eval_time: 16m
        alertname: PikoRecordsAtRisk
        exp_alerts:
          - exp_labels: {severity: warning, job: piko, instance: "a:8002", problem: records}
            exp_annotations:
              summary: "The records of a:8002 need attention"
              description: "The node is cut off, the records are near their limit, or the cluster has no records key."
              action: "`piko server status problems` names the cause."
              document: "docs/troubleshooting.md#problems"

  - name: a problem without a rule of its own, beside one that has a rule
    interval: 1m
    input_series:
      - {series: 'piko_problems{job="piko", instance="a:8002", problem="token_expiring", severity="warning"}', values: "1x10"}
      - {series: 'piko_problems{job="piko", instance="a:8002", problem="records", severity="warning"}', values: "1x10"}
    alert_rule_test:
      - eval_time: 6m
        alertname: PikoProblem
        exp_alerts:
          - exp_labels: {severity: warning, job: piko, instance: "a:8002", problem: token_expiring}
            exp_annotations:
              summary: "a:8002 has the problem token_expiring"
              description: "This rule covers the problems that have no rule of their own, such as an expiring token or a failing webhook."
              action: "`piko server status problems` names the cause and the cure."
              document: "docs/troubleshooting.md#problems"

  - name: a certificate that is about to expire, and then expires
    interval: 1m
    input_series:
      - {series: 'piko_problems{job="piko", instance="a:8002", problem="certificate", severity="warning"}', values: "1x9 0x10"}
      - {series: 'piko_problems{job="piko", instance="a:8002", problem="certificate", severity="critical"}', values: "0x9 1x10"}
    alert_rule_test:
      - {eval_time: 8m, alertname: PikoCertificateInvalid, exp_alerts: []}
      - eval_time: 8m
        alertname: PikoCertificateExpiresSoon
        exp_alerts:
          - exp_labels: {severity: warning, job: piko, instance: "a:8002", problem: certificate}
            exp_annotations:
              summary: "A certificate of a:8002 expires soon or cannot be ordered"
              description: "Clients, agents or other nodes will then reject the node."
              action: "`piko server status problems` names the cause. Replace a certificate that you supply; for an automatic one, fix the cause and run `piko server certificates --retry`."
              document: "docs/troubleshooting.md#problems"
      - {eval_time: 12m, alertname: PikoCertificateExpiresSoon, exp_alerts: []}
      - eval_time: 12m
        alertname: PikoCertificateInvalid
        exp_alerts:
          - exp_labels: {severity: critical, job: piko, instance: "a:8002", problem: certificate}
            exp_annotations:
              summary: "A certificate of a:8002 is missing, has expired or is not valid yet"
              description: "Clients, agents or other nodes reject the node."
              action: "`piko server status problems` names the cause. Correct the clock, or replace a certificate that you supply; for an automatic one, fix the cause and run `piko server certificates --retry`."
              document: "docs/troubleshooting.md#problems"
