# The chart of Piko's agent and controller; docs/kubernetes-services.md is the guide.
apiVersion: v2
name: piko-agent
description: Exposes the services of a private cluster through a Piko server.
type: application
version: 0.13.0
appVersion: "0.13.0"
kubeVersion: ">=1.25.0-0"
keywords: [tunnel, gateway, ingress]
