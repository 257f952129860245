# A long timeout, because one backup request can take minutes. Gateways are stateless, so the router uses least
# connections and no sticky cookies.
apiVersion: route.openshift.io/v1
kind: Route
metadata:
  name: holdfast
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: gateway, app.kubernetes.io/part-of: holdfast}
  annotations:
    haproxy.router.openshift.io/timeout: 10m
    haproxy.router.openshift.io/balance: leastconn
    haproxy.router.openshift.io/disable_cookies: "true"
spec:
  to: {kind: Service, name: holdfast, weight: 100}
  port: {targetPort: s3}
  tls: {termination: reencrypt, insecureEdgeTerminationPolicy: None}
  wildcardPolicy: None
