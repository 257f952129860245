# For clusters with the Prometheus operator (on OpenShift: user workload monitoring). Add it to your overlay's `components`.
# `make manifests` generates the rules and the dashboard from observability/.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - service-monitor.yaml
  - prometheus-rule.yaml
  - dashboard.yaml
