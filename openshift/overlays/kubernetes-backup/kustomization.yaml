# As `kubernetes`, with a backup every night.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kubernetes
components:
  - ../../components/backup
patches:
  # On plain Kubernetes, the CA certificate is in the peers' Secret.
  - target: {kind: CronJob, name: holdfast-backup}
    patch: |
      apiVersion: batch/v1
      kind: CronJob
      metadata: {name: holdfast-backup}
      spec:
        jobTemplate:
          spec:
            template:
              spec:
                initContainers:
                  - name: gateway
                    env:
                      - {name: HOLDFAST_PEER_CA, value: /etc/holdfast/peer-tls/ca.crt}
                    volumeMounts:
                      - {mountPath: /etc/holdfast/ca, $patch: delete}
                volumes:
                  - {name: ca, $patch: delete}
