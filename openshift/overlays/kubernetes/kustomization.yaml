# Plain Kubernetes 1.30 and newer (restricted Pod Security Standard): certificates from Secrets that cert-manager or
# `holdfast certs` fills (openshift/README.md), and an Ingress.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
  - ingress.yaml
components:
  - ../../components/service-ca
patches:
  # Without security context constraints, fsGroup must be set so that the process can write to its volume.
  - target: {kind: StatefulSet, name: holdfast}
    patch: |
      - op: add
        path: /spec/template/spec/securityContext/fsGroup
        value: 1001
  # The CA certificate is in the Secrets, as cert-manager writes them.
  - target: {kind: ConfigMap, name: holdfast-ca}
    patch: |
      $patch: delete
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: holdfast-ca}
  - target: {kind: Service}
    patch: |
      apiVersion: v1
      kind: Service
      metadata:
        name: any
        annotations: {service.beta.openshift.io/serving-cert-secret-name: null}
  - target: {kind: StatefulSet, name: holdfast}
    patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: holdfast}
      spec:
        template:
          spec:
            containers:
              - name: holdfast
                env:
                  - {name: HOLDFAST_PEER_CA, value: /etc/holdfast/peer-tls/ca.crt}
                volumeMounts:
                  - {mountPath: /etc/holdfast/ca, $patch: delete}
            volumes:
              - {name: ca, $patch: delete}
  - target: {kind: Deployment, name: holdfast-gateway}
    patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: holdfast-gateway}
      spec:
        template:
          spec:
            containers:
              - name: holdfast
                env:
                  - {name: HOLDFAST_PEER_CA, value: /etc/holdfast/peer-tls/ca.crt}
                volumeMounts:
                  - {mountPath: /etc/holdfast/ca, $patch: delete}
            volumes:
              - {name: ca, $patch: delete}
