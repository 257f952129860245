# OpenShift injects the service CA's certificate under the key service-ca.crt.
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-ca
  labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/part-of: holdfast}
  annotations: {service.beta.openshift.io/inject-cabundle: "true"}
