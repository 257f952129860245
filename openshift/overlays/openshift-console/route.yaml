apiVersion: route.openshift.io/v1
kind: Route
metadata:
  name: holdfast-console
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: gateway, app.kubernetes.io/part-of: holdfast}
  annotations:
    haproxy.router.openshift.io/timeout: 10m
    haproxy.router.openshift.io/balance: leastconn
    haproxy.router.openshift.io/disable_cookies: "true"
spec:
  host: console.example.com
  to: {kind: Service, name: holdfast, weight: 100}
  port: {targetPort: console}
  tls: {termination: reencrypt, insecureEdgeTerminationPolicy: None}
  wildcardPolicy: None
