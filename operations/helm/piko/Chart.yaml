# The chart of a Piko cluster; docs/kubernetes.md says how it is used.
apiVersion: v2
name: piko
description: A Piko cluster, which makes services reachable that can only connect outwards.
type: application
version: 0.13.0
appVersion: "0.13.0"
kubeVersion: ">=1.25.0-0"
keywords: [tunnel, gateway, proxy]
