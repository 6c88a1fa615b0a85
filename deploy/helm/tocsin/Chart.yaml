apiVersion: v2
name: tocsin
description: Highly available monitoring and alerting, compatible with Prometheus, Alertmanager and Thanos
type: application
version: 0.1.0
appVersion: "0.1.0"
kubeVersion: ">=1.25.0-0"
