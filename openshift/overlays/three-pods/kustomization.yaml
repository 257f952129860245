# OpenShift with three pods, each both gateway and replica.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../openshift
components:
  - ../../components/server
patches:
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
                  - {name: HOLDFAST_TLS_CERT, value: /etc/holdfast/tls/tls.crt}
                  - {name: HOLDFAST_TLS_KEY, value: /etc/holdfast/tls/tls.key}
                  - {name: HOLDFAST_TLS_PLAIN, value: "admin,ops"}
                volumeMounts:
                  - {name: tls, mountPath: /etc/holdfast/tls, readOnly: true}
            volumes:
              - {name: tls, secret: {secretName: holdfast-s3-tls}}
