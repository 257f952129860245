# OpenShift's service CA issues and renews the certificates for S3 and for the replicas. They are marked for server use
# only, but nodes accept them as client certificates too, and also authenticate with the cluster secret.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - ca.yaml
patches:
  - target: {kind: Service, name: holdfast-peers}
    patch: |
      - op: add
        path: /metadata/annotations
        value: {service.beta.openshift.io/serving-cert-secret-name: holdfast-peers-tls}
  - target: {kind: Service, name: holdfast$}
    patch: |
      - op: add
        path: /metadata/annotations
        value: {service.beta.openshift.io/serving-cert-secret-name: holdfast-s3-tls}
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
                  - {name: HOLDFAST_PEER_CERT, value: /etc/holdfast/peer-tls/tls.crt}
                  - {name: HOLDFAST_PEER_KEY, value: /etc/holdfast/peer-tls/tls.key}
                  - {name: HOLDFAST_PEER_CA, value: /etc/holdfast/ca/service-ca.crt}
                volumeMounts:
                  - {name: peer-tls, mountPath: /etc/holdfast/peer-tls, readOnly: true}
                  - {name: ca, mountPath: /etc/holdfast/ca, readOnly: true}
            volumes:
              - {name: peer-tls, secret: {secretName: holdfast-peers-tls}}
              - {name: ca, configMap: {name: holdfast-ca}}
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
                  - {name: HOLDFAST_PEER_CERT, value: /etc/holdfast/peer-tls/tls.crt}
                  - {name: HOLDFAST_PEER_KEY, value: /etc/holdfast/peer-tls/tls.key}
                  - {name: HOLDFAST_PEER_CA, value: /etc/holdfast/ca/service-ca.crt}
                  - {name: HOLDFAST_TLS_CERT, value: /etc/holdfast/tls/tls.crt}
                  - {name: HOLDFAST_TLS_KEY, value: /etc/holdfast/tls/tls.key}
                  # Probes and scrapes connect by IP address, and the admin API listens on loopback.
                  - {name: HOLDFAST_TLS_PLAIN, value: "admin,ops"}
                volumeMounts:
                  - {name: tls, mountPath: /etc/holdfast/tls, readOnly: true}
                  - {name: peer-tls, mountPath: /etc/holdfast/peer-tls, readOnly: true}
                  - {name: ca, mountPath: /etc/holdfast/ca, readOnly: true}
            volumes:
              - {name: tls, secret: {secretName: holdfast-s3-tls}}
              - {name: peer-tls, secret: {secretName: holdfast-peers-tls}}
              - {name: ca, configMap: {name: holdfast-ca}}
